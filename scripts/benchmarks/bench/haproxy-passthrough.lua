-- Holds a connection until a node is active. `tcp-request inspect-delay` limits the wait.
core.register_action("hold", {"tcp-req"}, function(txn)
  while txn.f:nbsrv("vault") == 0 do core.msleep(5) end
end)

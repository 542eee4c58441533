"""scripts/bench: CPU and memory of one server at a time. Also scripts/consistency."""

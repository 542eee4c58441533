"""A fake DynamoDB on loopback, with what Vault's storage needs of it. It counts reads."""

import http.server
import json
import threading


class ConditionFailed(Exception):
    pass


def _key(item):
    return item["Path"]["S"], item["Key"]["S"]


class FakeDynamoDB:
    """One table without a limit, for a `with` block. `reads` counts GetItem and Query."""

    def __init__(self):
        self.reads = 0
        self._items = {}
        self._lock = threading.Lock()
        self._server = _Server(("127.0.0.1", 0), _Handler)
        self._server.table = self

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    @property
    def storage_block(self):
        """For Vault's configuration. With keys and a region, Vault asks no metadata service."""
        return f"""storage "dynamodb" {{
  endpoint   = "http://127.0.0.1:{self._server.server_port}"
  region     = "us-east-1"
  access_key = "fake"
  secret_key = "fake"
  ha_enabled = "true"
}}"""

    def handle(self, operation, request):
        operations = {
            "DescribeTable": self._describe, "GetItem": self._get, "Query": self._query,
            "BatchWriteItem": self._write, "UpdateItem": self._take_lock,
            "DeleteItem": self._release_lock}
        with self._lock:
            return operations[operation](request)

    def _describe(self, request):
        return {"Table": {
            "TableName": request["TableName"], "TableStatus": "ACTIVE",
            "BillingModeSummary": {"BillingMode": "PAY_PER_REQUEST"}}}

    def _get(self, request):
        self.reads += 1
        item = self._items.get(_key(request["Key"]))
        return {"Item": item} if item else {}

    def _query(self, request):
        self.reads += 1
        [wanted] = request["KeyConditions"]["Path"]["AttributeValueList"]
        items = [item for (path, _), item in sorted(self._items.items()) if path == wanted["S"]]
        return {"Items": items[:request.get("Limit")]}

    def _write(self, request):
        [writes] = request["RequestItems"].values()
        for write in writes:
            if "PutRequest" in write:
                item = write["PutRequest"]["Item"]
                self._items[_key(item)] = item
            else:
                self._items.pop(_key(write["DeleteRequest"]["Key"]), None)
        return {"UnprocessedItems": {}}

    def _take_lock(self, request):
        """Vault updates only its lock: to take one that is free or has expired, or to renew it."""
        values = request["ExpressionAttributeValues"]
        lock = self._items.get(_key(request["Key"]))
        if lock:
            has_expired = int(lock["Expires"]["N"]) <= int(values[":now"]["N"])
            is_allowed = has_expired or lock["Identity"] == values[":identity"]
        else:
            is_allowed = request["ConditionExpression"].startswith("attribute_not_exists")
        if not is_allowed:
            raise ConditionFailed
        self._items[_key(request["Key"])] = request["Key"] | {
            "Value": values[":value"], "Identity": values[":identity"],
            "Expires": values[":expires"]}
        return {}

    def _release_lock(self, request):
        lock = self._items.get(_key(request["Key"]))
        if not lock or lock["Identity"] != request["ExpressionAttributeValues"][":identity"]:
            raise ConditionFailed
        del self._items[_key(request["Key"])]
        return {}


class _Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1  # One write for the whole response.
    disable_nagle_algorithm = True

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            pass  # Tests kill nodes.

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        operation = self.headers["X-Amz-Target"].rpartition(".")[2]
        try:
            status, response = 200, self.server.table.handle(operation, request)
        except ConditionFailed:
            error = "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException"
            status, response = 400, {"__type": error}
        body = json.dumps(response).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/x-amz-json-1.0")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass

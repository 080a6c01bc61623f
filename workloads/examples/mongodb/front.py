"""An HTTP front for the mongod on the same node: front.py INDEX MEMBERS WRITE_CONCERN.

It never retries and never talks to another node, so that clients see what this mongod does.
"""

import contextlib
import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from pymongo import MongoClient, WriteConcern
from pymongo.errors import DuplicateKeyError, PyMongoError
from pymongo.read_concern import ReadConcern

Document = dict[str, Any]

INDEX, MEMBERS, W = sys.argv[1:]
client: MongoClient[Document] = MongoClient(
    "127.0.0.1", directConnection=True, retryWrites=False, retryReads=False, timeoutMS=1800
)
registers = client.ordeal.get_collection(
    "registers",
    write_concern=WriteConcern(w=int(W) if W.isdigit() else W),
    read_concern=ReadConcern("linearizable"),
)
status: Document = {}


def watch_role() -> None:
    """Keeps `status` current; the first node also creates the replica set."""
    global status
    while True:
        try:
            hello = client.admin.command("isMaster")
            status = {
                "primary": hello["ismaster"],
                "member": "primary" in hello and (hello["ismaster"] or hello["secondary"]),
                "term": hello.get("lastWrite", {}).get("opTime", {}).get("t"),
            }
            if INDEX == "1" and "setName" not in hello:
                members = [{"_id": n, "host": host} for n, host in enumerate(MEMBERS.split(","))]
                client.admin.command("replSetInitiate", {"_id": "ordeal", "members": members})
        except PyMongoError:
            status = {}
        time.sleep(0.2)


def read(key: str) -> Any:
    return (registers.find_one({"_id": key}) or {}).get("value")


def perform(path: str, request: Document) -> tuple[int, Document]:
    key = request["key"]
    if path == "/get":
        return 200, {"value": read(key)}
    update = {"$set": {"value": request["value"]}}
    if path == "/set":
        registers.update_one({"_id": key}, update, upsert=True)
        return 200, {}
    old = request["old"]
    with contextlib.suppress(DuplicateKeyError):
        result = registers.update_one({"_id": key, "value": old}, update, upsert=old is None)
        if result.matched_count or result.upserted_id:
            return 200, {}
    # An update that matches nothing is not a linearizable read: a deposed primary reports that, too.
    current = read(key)
    return (412 if current == old else 409), {"value": current}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def reply(self, code: int, document: Document) -> None:
        body = json.dumps(document).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.reply(200, status)

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if not status.get("primary"):
            self.reply(421, {"error": "not the primary"})
            return
        try:
            self.reply(*perform(self.path, request))
        except PyMongoError as error:
            self.reply(500, {"error": str(error)})


threading.Thread(target=watch_role, daemon=True).start()
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()

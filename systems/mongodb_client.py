# The client program of mongodb.toml: mongodb_client.py ADDRESS ADDRESSES WRITE_CONCERN direct|routed.
import os
import sys
from contextlib import suppress
from typing import Any

from ordeal_client import Client, Elsewhere, Fail, Mismatch, Value, serve
from pymongo import MongoClient, WriteConcern, errors

ADDRESS, MEMBERS, W, ROUTED = sys.argv[1], sys.argv[2].split(","), sys.argv[3], sys.argv[4] == "routed"
ELECTION_MS = int(os.environ.get("MONGODB_ELECTION_MS", "10000"))
OPTIONS: dict[str, Any] = {"w": int(W) if W.isdigit() else W, "readConcernLevel": "linearizable", "timeoutMS": 1400}
node: Any = MongoClient(ADDRESS, directConnection=True, retryWrites=False, retryReads=False, **OPTIONS)
store: Any = MongoClient(MEMBERS, replicaSet="ordeal", **OPTIONS) if ROUTED else node


class MongoDB(Client):
    def ready(self) -> bool:
        hello = node.admin.command("hello")
        return "setName" not in hello or "primary" in hello and (hello["isWritablePrimary"] or hello["secondary"])

    def setup(self, nodes: int) -> None:
        if "setName" not in node.admin.command("hello"):
            members = [{"_id": number, "host": host} for number, host in enumerate(MEMBERS)]
            settings = {"electionTimeoutMillis": ELECTION_MS, "heartbeatIntervalMillis": ELECTION_MS // 5}
            node.admin.command("replSetInitiate", {"_id": "ordeal", "members": members, "settings": settings})
        self.registers().with_options(write_concern=WriteConcern(nodes)).insert_one({})  # Waits for all nodes.

    def leader(self) -> bool:
        return bool(node.admin.command("hello")["isWritablePrimary"])

    def registers(self) -> Any:
        with suppress(errors.PyMongoError):  # Asks first: a write that raises NotPrimaryError may have been applied.
            if ROUTED or self.leader():
                return store.ordeal.registers
        raise Elsewhere if node.nodes else Fail("the node does not respond")

    def get(self, key: str) -> Any:
        return (self.registers().find_one({"_id": key}) or {}).get("value")

    def set(self, key: str, value: Value) -> None:
        self.registers().update_one({"_id": key}, {"$set": {"value": value}}, upsert=True)

    def cas(self, key: str, old: Value, new: Value) -> None:
        with suppress(errors.DuplicateKeyError):
            result = self.registers().update_one({"_id": key, "value": old}, {"$set": {"value": new}}, old is None)
            if result.matched_count or result.upserted_id:
                return
        current = self.get(key)  # A deposed primary also matches nothing, so a linearizable read must confirm it.
        raise Fail("the value changed back") if current == old else Mismatch(current)


serve(MongoDB())

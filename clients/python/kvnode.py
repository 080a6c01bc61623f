#!/usr/bin/env python3
"""An example client program, for kvnode: kvnode.py HOST:PORT."""
from __future__ import annotations

import json
import sys
from http.client import HTTPConnection
from typing import Any
from urllib.parse import quote

from ordeal_client import Client, Fail, Mismatch, Value, serve


class Kvnode(Client):
    connection = HTTPConnection(sys.argv[1], timeout=1.8)

    def call(self, path: str, body: dict[str, Any] | None = None) -> Any:
        try:
            self.connection.request("POST" if body else "GET", path, json.dumps(body).encode() if body else None)
            response = self.connection.getresponse()
            reply = json.load(response)
        except Exception as error:
            self.connection.close()
            # Only a refused connection shows that the request was not sent.
            raise Fail(error) if isinstance(error, ConnectionRefusedError) else error from None
        if response.status == 200 or reply["error"] == "not_found":
            return reply
        if reply["error"] == "mismatch":
            raise Mismatch(reply.get("current"))
        raise (Fail if reply.get("outcome") == "not_applied" else RuntimeError)(reply["error"])

    def ready(self) -> bool:
        self.call("/ready")
        return True

    def leader(self) -> bool | str:
        return self.call("/status")["leader"] or False

    def get(self, key: str) -> Any:
        return self.call(f"/get?key={quote(key)}").get("value")

    def set(self, key: str, value: Value) -> None:
        self.call("/set", {"key": key, "value": str(value)})

    def cas(self, key: str, old: Value, new: Value) -> None:
        self.call("/cas", {"key": key, "expected": None if old is None else str(old), "value": str(new)})


serve(Kvnode())

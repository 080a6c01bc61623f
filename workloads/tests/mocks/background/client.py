"""A client of server.py. It increments the counter while it holds the lease."""

import json
import sys
import time
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

from ordeal_client import Client, Fail, Message, serve


def call(f: str, value: Any = None) -> Any:
    with closing(HTTPConnection(sys.argv[1])) as connection:
        connection.request("POST", f"/{f}", json.dumps(value).encode())
        return json.load(connection.getresponse())


class Background(Client):
    def ready(self) -> bool:
        return call("count") is not None

    def other(self, request: Message) -> Any:
        if request["f"] != "increment":
            return call(request["f"], request["value"])
        while (token := call("acquire")) is None:
            time.sleep(0.02)
        value = call("count") + 1
        time.sleep(0.03)
        if not call("write_and_release", [token, value]):
            raise Fail("the lease has expired")
        return value


serve(Background())

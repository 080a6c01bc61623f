"""A client of server.py. Like many libraries, it repeats a payment whose response was lost."""

import json
import sys
from contextlib import closing
from http.client import HTTPConnection

from ordeal_client import Client, serve


def call(f, key, value):
    with closing(HTTPConnection(sys.argv[1], timeout=4)) as connection:
        connection.request("POST", f"/{f}/{key}", json.dumps(value).encode())
        return json.load(connection.getresponse())["result"]


class Services(Client):
    def ready(self):
        return call("depth", "ready", None) == 0

    def other(self, request):
        arguments = request["f"], request["key"], request["value"]
        try:
            return call(*arguments)
        except ConnectionError:
            if request["f"] != "pay":
                raise
            return call(*arguments)


serve(Services())

"""A client program for the sample store. Replace `request` with calls to your store's library.

A method that returns has succeeded. Raise Fail only if the operation certainly had no effect;
any other exception makes it indeterminate. The runner puts ordeal_client on PYTHONPATH.
"""

import http.client
import json
import sys
from contextlib import closing
from typing import Any

from ordeal_client import Client, Fail, Mismatch, Value, serve


def request(method: str, path: str, body: str = "", expected: tuple[int, ...] = (200,)) -> tuple[int, Any]:
    with closing(http.client.HTTPConnection(sys.argv[1], timeout=1.8)) as connection:
        try:
            connection.connect()
        except OSError as error:
            raise Fail(f"nothing was sent: {error}") from error
        connection.request(method, path, body)
        response = connection.getresponse()
        if response.status not in expected:
            raise RuntimeError(f"status {response.status}")
        return response.status, json.load(response)


class Notes(Client):
    def ready(self) -> bool:
        return request("GET", "/ready")[0] == 200

    def get(self, key: str) -> Any:
        return request("GET", f"/notes/{key}?fresh=1", expected=(200, 404))[1].get("value")

    def set(self, key: str, value: Value) -> None:
        request("PUT", f"/notes/{key}", str(value))

    def cas(self, key: str, old: Value, new: Value) -> None:
        body = json.dumps({"old": None if old is None else str(old), "new": str(new)})
        status, response = request("POST", f"/notes/{key}", body, expected=(200, 409))
        if status == 409:
            raise Mismatch(response["current"])


if __name__ == "__main__":
    serve(Notes())

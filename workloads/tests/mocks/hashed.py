"""A correct store that keeps each key on one member, which it chooses by hashing the members' addresses.

Usage: hashed.py HOST:PORT MEMBER,... [hidden]

With `hidden`, it hashes the members' positions instead, and forbids reading its entries in /proc, as programs that hold
secrets do.
"""

import ctypes
import hashlib
import http.client
import http.server
import sys

PR_SET_DUMPABLE = 4

address, members = sys.argv[1], sys.argv[2].split(",")
is_hidden = "hidden" in sys.argv[3:]
names = {member: position if is_hidden else member for position, member in enumerate(members)}
values: dict[str, bytes] = {}


def serve(method: str, path: str, body: bytes) -> tuple[int, bytes]:
    key = path.split("/")[-1]
    holder = max(members, key=lambda member: hashlib.sha256(f"{names[member]}/{key}".encode()).digest())
    if holder == address or path.startswith("/local/"):
        if method == "PUT":
            values[key] = body
        return (200, values[key]) if key in values else (404, b"no such key")
    connection = http.client.HTTPConnection(holder, timeout=1)
    try:
        connection.request(method, f"/local/{key}", body)
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException):
        return 503, b"unavailable"
    finally:
        connection.close()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = serve(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        self.do_GET()


if is_hidden:
    ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, 0)
host, port = address.split(":")
http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()

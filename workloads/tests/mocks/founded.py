"""A store that is strict about its first start. Usage: founded.py MODE PORT [--bootstrap | --join HOST:PORT]

A node exits if it gets a flag although it is a member, or none although it is not. Only the first node stores values.
Modes: `synced`; `unsynced`, in which it acknowledges writes that are not durable.
"""

import http.server
import os
import sys
import time
import urllib.request
from pathlib import Path

mode, port, *flags = sys.argv[1:]


def save(name: str, content: bytes, is_durable: bool) -> None:
    with open("new", "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.rename("new", name)
    if is_durable:
        os.fsync(folder)


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        file = Path("key-" + self.path[1:])
        if port != "8001" and self.path != "/":
            return self.reply(421)
        if file.exists():
            return self.reply(200, file.read_bytes())
        return self.reply(200 if self.path == "/" else 404)

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if port != "8001":
            return self.reply(421)
        save("key-" + self.path[1:], body, mode == "synced")
        return self.reply(200)


if os.path.exists("member") == bool(flags):
    sys.exit("already a member" if flags else "not a member")
folder = os.open(".", os.O_RDONLY)
if "--join" in flags:
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{flags[1]}/")
if flags:
    time.sleep(0.3)  # A node that does not wait for its turn must find nothing to join.
    save("member", b"", True)
http.server.HTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()

"""A primary and its backups, with bodies of the form {KEY: VALUE}. Usage: backups.py MODE HOST PORT [ARGUMENT...]

The primary is the node on port 8001. A backup is started with `--join HOST:PORT`, and exits if that fails.
Modes: `sound`; `early`, in which the primary applies a write after its response; `leaderless`.
"""

import http.client
import http.server
import json
import os
import sys
import threading
import time

mode, host, port, *arguments = sys.argv[1:]
data: dict[str, str] = {}
backups: list[str] = []


def post(address: str, path: str, body: object) -> int:
    connection = http.client.HTTPConnection(address, timeout=1)
    connection.request("POST", path, json.dumps(body))
    return connection.getresponse().status


def is_primary() -> bool:
    return port == "8001" and mode != "leaderless" and time.monotonic() > elected_at


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def reply(self, status: int, body: object = None) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self) -> None:
        key = self.path[1:]
        self.reply(200, {key: data.get(key, "")})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/copy":
            data.update(body)
        elif not is_primary():
            return self.reply(421)
        elif self.path == "/join":
            backups.append(body)
        elif mode == "early":
            threading.Timer(0.5, data.update, [body]).start()
        else:
            data.update(body)
        for backup in backups if self.path == "/" else []:
            post(backup, "/copy", body)
        return self.reply(200)


print("started in", os.path.basename(os.getcwd()), "beside", *os.listdir(), "with", *arguments, flush=True)
elected_at = time.monotonic() + 0.5
if "--join" in arguments and post(arguments[arguments.index("--join") + 1], "/join", f"{host}:{port}") != 200:
    sys.exit("cannot join")
http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()

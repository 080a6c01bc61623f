"""A one-node register store for tests: fragile.py DATA MODE.

After a restart it serves at once (sound), after two seconds of errors (late), never again (wedged), one write and then
nothing (hung), or says that its table is gone (forgetful). These never sync. Two more modes do: before they acknowledge
a write (durable), or just after (eager). Each request takes 10 ms, one at a time.

`/counted/KEY/VALUE` is a write that returns the number of writes since the start, and `/state` returns the data folder.
"""

import os
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

DATA, MODE = Path(sys.argv[1]), sys.argv[2]
RESTARTED = (DATA / "started").exists()
STARTED = time.monotonic()
(DATA / "started").touch()
lock = threading.Lock()
writes = 0


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def write(key: str, value: str) -> None:
    (DATA / "new").write_text(value)
    if MODE == "durable":
        sync(DATA / "new")
    print("renaming", flush=True)
    (DATA / "new").rename(DATA / key)
    print("renamed", flush=True)
    if MODE == "durable":
        sync(DATA)
    if MODE == "eager":
        threading.Thread(target=sync, args=[DATA / key]).start()


def answer(path: str) -> tuple[int, str]:
    global writes
    if path == "/ready":
        return 200, "ready"
    if path == "/state":
        return 200, f'{{"index":1,"state":"{DATA}"}}'
    if path == "/compact":
        sync(DATA / "started")
        return 200, "compacted"
    if RESTARTED and MODE == "forgetful":
        return 410, "no such table"
    if RESTARTED and (MODE == "wedged" or MODE == "late" and time.monotonic() < STARTED + 2):
        return 503, "recovering"
    _, key, *value = path.removeprefix("/counted").split("/")
    with lock:
        time.sleep(3600 if RESTARTED and MODE == "hung" and writes else 0.01)
        if value:
            write(key, value[0])
            writes += 1
        if path.startswith("/counted"):
            return 200, str(writes)
        return (200, (DATA / key).read_text()) if (DATA / key).exists() else (404, "no such key")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def log_message(self, format: str, *args: object) -> None:
        pass

    def do_GET(self) -> None:
        status, body = answer(self.path)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


if MODE == "durable":
    # A kill may have come between a rename and its sync.
    sync(DATA)
print("started", flush=True)
ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()

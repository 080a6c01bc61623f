"""A one-node register store whose bugs can be switched on in any combination: fragile.py DATA 'SWITCH...'.

`stale:0.2` applies at a fifth of its chances, and `stale@0.2` in a fifth of the store's starts. Each request takes
10 ms, one at a time.

`/counted/KEY/VALUE` is a write that returns the number of writes since the start, and `/state` returns the data folder.
"""

import os
import random
import re
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

SWITCHES = {
    "sound": "changes nothing: the store survives kills, and never syncs",
    "durable": "syncs a write before it acknowledges it",
    "eager": "syncs a write just after it acknowledges it",
    "lazy-even": "keeps the even keys in even.log, which it never syncs",
    "lazy-odd": "keeps the odd keys in odd.log, which it never syncs",
    "stale": "serves the previous value once after a write",
    "garble": "returns a value that no client wrote",
    "refuse": "applies a write, and reports that it failed",
    "drop": "acknowledges a write without applying it",
    "forget": "is empty after a restart",
    "forgetful": "reports after a restart that its table is gone",
    "late": "returns errors for two seconds after a restart",
    "wedged": "never serves after a restart",
    "read-only": "refuses writes after a restart",
    "hung": "serves one write after a restart, and then nothing",
    "nil-metrics": "panics when it restarts",
    "nil-raft": "panics with the same message in another function",
}
RATES: dict[str, float] = {}
for switch, mark, share in re.findall(r"([^\s:@]+)([:@]?)(\S*)", sys.argv[2]):
    assert switch in SWITCHES, f"unknown switch {switch}"
    RATES[switch] = random.random() < float(share) if mark == "@" else float(share or 1)

DATA = Path(sys.argv[1])
RESTARTED = (DATA / "started").exists()
STARTED = time.monotonic()
(DATA / "started").touch()
lock = threading.Lock()
writes = 0
previous: dict[str, str | None] = {}


def applies(name: str) -> bool:
    return random.random() < RATES.get(name, 0)


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def lazy_log(key: str) -> Path | None:
    half = "odd" if key.endswith(tuple("13579")) else "even"
    return DATA / f"{half}.log" if f"lazy-{half}" in RATES else None


def read(key: str) -> str | None:
    if log := lazy_log(key):
        return dict(re.findall(r"(\S+) (.*)\n", log.read_text())).get(key) if log.exists() else None
    return (DATA / key).read_text() if (DATA / key).exists() else None


def write(key: str, value: str) -> None:
    if applies("stale"):
        previous[key] = read(key)
    if log := lazy_log(key):
        with log.open("a") as file:
            print(key, value, file=file)
        if not applies(f"lazy-{log.stem}"):
            sync(log)
            sync(DATA)
        return
    (DATA / "new").write_text(value)
    if applies("durable"):
        sync(DATA / "new")
    print("renaming", flush=True)
    (DATA / "new").rename(DATA / key)
    print("renamed", flush=True)
    if applies("durable"):
        sync(DATA)
    if applies("eager"):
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
    if RESTARTED and applies("forgetful"):
        return 410, "no such table"
    if RESTARTED and (applies("wedged") or applies("late") and time.monotonic() < STARTED + 2):
        return 503, "recovering"
    _, key, *value = path.removeprefix("/counted").split("/")
    if value and RESTARTED and applies("read-only"):
        return 503, "read-only"
    with lock:
        time.sleep(3600 if RESTARTED and applies("hung") and writes else 0.01)
        if value and not applies("drop"):
            write(key, value[0])
            writes += 1
        if path.startswith("/counted"):
            return 200, str(writes)
        if value:
            return (503, "refused") if applies("refuse") else (200, value[0])
        found = "987654" if applies("garble") else previous.pop(key, read(key))
        return (404, "no such key") if found is None else (200, found)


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


for function in ("metrics", "raft"):
    if RESTARTED and applies(f"nil-{function}"):
        sys.exit(f"panic: nil pointer dereference\n\ngoroutine 7 [running]:\nmain.{function}(...)\n\tmain.go:40 +0x1d")
if RESTARTED and applies("forget"):
    for stored in set(DATA.iterdir()) - {DATA / "started"}:
        stored.unlink()
if applies("durable"):
    # A kill may have come between a rename and its sync.
    sync(DATA)
print("started", flush=True)
ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()

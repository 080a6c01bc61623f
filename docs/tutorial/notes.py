"""A small replicated store to put to the test: notes by name, kept in SQLite.

The first node has the truth. The others pass writes on to it and answer reads from copies that it
sends them a moment later, which is where they go wrong. `?fresh=1` passes a read on as well.

    notes.py NAME ADDRESS NAME=ADDRESS,... [FOLDER]

Without FOLDER, the notes are kept in memory.
"""

import http.client
import http.server
import json
import queue
import sqlite3
import sys
import threading
import time
import urllib.parse

PORT = 8000
# How long a copy waits before it is sent, in seconds. This stands for the delay of a real network.
LAG = 0.02
lock = threading.Lock()
SETUP = """
    PRAGMA locking_mode = exclusive;
    PRAGMA journal_mode = wal;
    PRAGMA synchronous = full;
    CREATE TABLE IF NOT EXISTS notes (key PRIMARY KEY, value) WITHOUT ROWID;
    PRAGMA wal_checkpoint; -- A kill can leave a commit unsynced. Sync it before a client reads it.
"""


def ask(node, method, path, body=b""):
    """One request to another node: status and body."""
    connection = http.client.HTTPConnection(members[node], PORT, timeout=1)
    try:
        connection.request(method, path, body)
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


def copy(other):
    """Sends what is written here to another node, in order, until each arrived."""
    while True:
        key, value, due = queues[other].get()
        time.sleep(max(0, due - time.monotonic()))
        while True:
            try:
                ask(other, "PUT", f"/copy/{key}", value.encode())
                break
            except (OSError, http.client.HTTPException):
                time.sleep(0.05)


def write(key, value):
    notes.execute("REPLACE INTO notes VALUES (?, ?)", (key, value))
    for waiting in queues.values():
        waiting.put((key, value, time.monotonic() + LAG))


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, **fields):
        self.send(status, json.dumps(fields).encode())

    def send(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def handle_any(self):
        url = urllib.parse.urlsplit(self.path)
        _, what, *rest = url.path.split("/")
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        # http.server takes the end of a connection for the end of the headers, so a write must state its length.
        if len(body) < length or (self.command != "GET" and "Content-Length" not in self.headers):
            return self.answer(400, error="the request was cut short")
        if what == "copy":
            with lock:
                write(rest[0], body.decode())
            return self.answer(200)
        if what == "ready":
            return self.answer(200)
        local = self.command == "GET" and "fresh" not in url.query
        if name != first and not local:
            try:
                return self.send(*ask(first, self.command, self.path, body))
            except (OSError, http.client.HTTPException) as error:
                return self.answer(503, error=f"{first}: {error}")
        key = rest[0]
        with lock:
            (now,) = notes.execute("SELECT value FROM notes WHERE key = ?", (key,)).fetchone() or (None,)
            if self.command == "GET" and now is None:
                return self.answer(404, error="no such note")
            if self.command == "GET":
                return self.answer(200, value=now)
            if self.command == "PUT":
                write(key, body.decode())
                return self.answer(200)
            asked = json.loads(body)
            if now != asked["old"]:
                return self.answer(409, current=now)
            write(key, asked["new"])
            return self.answer(200)

    do_GET = do_PUT = do_POST = handle_any


if __name__ == "__main__":
    name, address = sys.argv[1], sys.argv[2]
    members = dict(member.split("=") for member in sys.argv[3].split(","))
    first = next(iter(members))
    file = f"{sys.argv[4]}/notes.db" if len(sys.argv) > 4 else ":memory:"
    notes = sqlite3.connect(file, isolation_level=None, check_same_thread=False)
    notes.executescript(SETUP)
    queues = {other: queue.Queue() for other in members if name == first != other}
    for other in queues:
        threading.Thread(target=copy, args=(other,), daemon=True).start()
    http.server.ThreadingHTTPServer.request_queue_size = 128
    http.server.ThreadingHTTPServer((address, PORT), Handler).serve_forever()

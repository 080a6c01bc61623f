"""Jobs that finish late, and a counter behind a lease: server.py FLAW.

POST /OPERATION with a JSON body. FLAW is "none", "slow" (the jobs finish one by one, for a long time), "lossy" (job 5
never finishes), "hung" (no job finishes between the first pause and the second) or "unfenced" (a write needs no current
lease).
"""

import json
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

FLAW = sys.argv[1]
LEASE = 0.5


class Service:
    def __init__(self) -> None:
        self.jobs: list[int] = []
        self.polls = self.token = self.counter = self.pauses = self.done = 0
        self.expiry = 0.0

    def submit(self, job: int) -> None:
        self.jobs += [] if FLAW == "lossy" and job == 5 else [job]

    def finished(self, _: None) -> list[int]:
        self.polls += 1
        if FLAW == "hung" and self.pauses == 1:
            return self.jobs[: self.done]
        return self.jobs[: self.polls] if FLAW == "slow" or self.polls < 3 else self.jobs

    def resumed(self) -> None:
        self.pauses, self.done = self.pauses + 1, len(self.jobs)

    def acquire(self, _: None) -> int | None:
        if time.monotonic() < self.expiry:
            return None
        self.token, self.expiry = self.token + 1, time.monotonic() + LEASE
        return self.token

    def count(self, _: None) -> int:
        return self.counter

    def write_and_release(self, write: list[int]) -> bool:
        token, value = write
        if token == self.token:
            self.expiry = 0
        elif FLAW != "unfenced":
            return False
        self.counter = value
        return True


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with lock:
            result: Any = getattr(service, self.path[1:])(value)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(result).encode())

    def log_message(self, format: str, *args: Any) -> None:
        pass


lock, service = threading.Lock(), Service()
signal.signal(signal.SIGCONT, lambda *_: service.resumed())
ThreadingHTTPServer(("", 8000), Handler).serve_forever()

"""Jobs that finish late, and a counter behind a lease: server.py FLAW.

POST /OPERATION with a JSON body. FLAW is "none", "slow" (the jobs finish one by one, for a long time), "lossy" (job 5
never finishes), "hung" (no job finishes between the first pause and the second), "unfenced" (a write needs no current
lease), or a list such as "late,held". For each of those words, the next job after a pause is taken by the worker. A
"late" job finishes after 3 s. A "held" one finishes only when the worker restarts. With the word "idle" in the
list, jobs finish only while no new ones arrive.
"""

import json
import math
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
        self.expiry = self.submitted = 0.0
        self.fates = [word for word in FLAW.split(",") if word in ("late", "held")]
        # Maps each job that the worker has taken to the time at which it finishes.
        self.taken: dict[int, float] = {}
        self.is_taking = False

    def worker_started(self, _: None) -> None:
        self.taken.clear()

    def is_finished(self, job: int) -> bool:
        if "idle" in FLAW and time.monotonic() < self.submitted + 0.5:
            return False
        return job in self.jobs and self.taken.get(job, 0) < time.monotonic()

    def submit(self, job: int) -> None:
        if self.is_taking and self.fates and not self.taken:
            self.taken[job] = time.monotonic() + (3 if self.fates.pop(0) == "late" else math.inf)
        self.is_taking, self.submitted = False, time.monotonic()
        self.jobs += [] if FLAW == "lossy" and job == 5 else [job]

    def finished(self, _: None) -> list[int]:
        self.polls += 1
        if FLAW == "hung" and self.pauses == 1:
            return self.jobs[: self.done]
        jobs = self.jobs[: self.polls] if FLAW == "slow" or self.polls < 3 else self.jobs
        return list(filter(self.is_finished, jobs))

    def resumed(self) -> None:
        self.pauses, self.done, self.is_taking = self.pauses + 1, len(self.jobs), True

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

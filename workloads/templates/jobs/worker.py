"""A worker that runs the jobs of a Redis list. Usage: worker.py REDIS_ADDRESS NAME LOSSY"""
from __future__ import annotations

import socket
import sys
import time
from typing import TextIO


def call(redis: TextIO, command: str) -> str | None:
    """Sends a command whose reply is a number, a string or nil."""
    print(command, file=redis, flush=True)
    reply = redis.readline().strip()
    if not reply or reply.startswith("-"):
        sys.exit(f"{command}: {reply or 'the connection was closed'}")
    if reply.endswith("-1"):
        return None
    return redis.readline().strip() if reply.startswith("$") else reply[1:]


def take(redis: TextIO, name: str, lossy: str) -> str | None:
    """Moves the next job to the worker's own list."""
    if lossy != "two-requests":
        return call(redis, f"BLMOVE queue {name} LEFT RIGHT 1")
    job = call(redis, "LPOP queue")
    if job is None:
        time.sleep(0.02)
    else:
        call(redis, f"RPUSH {name} {job}")
    return job


def work(address: str, name: str, lossy: str) -> None:
    redis = socket.create_connection((address, 6379), timeout=5).makefile("rw", newline="\r\n")
    call(redis, "PING")
    print("waiting for jobs", flush=True)
    while True:
        # A job stays on the worker's own list until it has run, so the worker finds it again after a restart.
        job = call(redis, f"LINDEX {name} 0") or take(redis, name, lossy)
        if job is None:
            continue
        if lossy == "yes":
            call(redis, f"LREM {name} 1 {job}")
        time.sleep(0.05)
        call(redis, f"RPUSH done {job}")
        call(redis, f"LREM {name} 1 {job}")


if __name__ == "__main__":
    work(*sys.argv[1:])

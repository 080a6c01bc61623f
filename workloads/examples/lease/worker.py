"""Gives each order the next invoice number. Usage: worker.py REDIS_ADDRESS NAME fenced|unfenced"""
from __future__ import annotations

import socket
import sys
import time

ADDRESS, NAME, WRITE = sys.argv[1:]
IF_HOLDER = "EVAL \"if redis.call('GET', 'lock') == table.remove(ARGV, 1) then redis.call(unpack(ARGV)) end\" 0"
redis = socket.create_connection((ADDRESS, 6379), timeout=5).makefile("rw", newline="\r\n")


def call(command: str) -> str | None:
    """Sends a command whose reply is a number, a string or nil."""
    print(command, file=redis, flush=True)
    reply = redis.readline().strip()
    if not reply or reply.startswith("-"):
        sys.exit(f"{command}: {reply or 'the connection was closed'}")
    if reply.endswith("-1"):
        return None
    return redis.readline().strip() if reply.startswith("$") else reply[1:]


call("PING")
print("waiting for orders", flush=True)
while True:
    if call("BLMOVE orders taken LEFT RIGHT 1") is None:
        continue
    while call(f"SET lock {NAME} NX PX 10000") is None:
        time.sleep(0.02)
    record = f"RPUSH numbers {call('LLEN numbers')}"
    time.sleep(0.01)
    call(f"{IF_HOLDER} {NAME} {record}" if WRITE == "fenced" else record)
    call(f"{IF_HOLDER} {NAME} DEL lock")

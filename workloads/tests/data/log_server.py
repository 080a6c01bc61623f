"""A log behind the Redis protocol: `log_server.py DIR BUG`."""

import json
import os
import signal
import socketserver
import sys
import threading

bug = sys.argv[2]
log = os.open(f"{sys.argv[1]}/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
text = os.read(log, 1 << 24)
whole = text[: text.rfind(b"\n") + 1]
if whole != text:
    os.ftruncate(log, len(whole))
state: dict[str, str] = dict(map(json.loads, whole.splitlines()))
committing = threading.Lock()
if state and bug.startswith("aborts-once:"):
    with open(bug.partition(":")[2], "a") as starts:
        if starts.write("x") and starts.tell() == 25:
            starts.flush()
            os.abort()
if state and bug == "complains":
    print("FATAL: checksum mismatch in the index", flush=True)
is_read_only = whole != text and bug == "read-only-after-tear"


def compact() -> None:
    """Ignores a short write."""
    global log
    new = os.open(f"{sys.argv[1]}/new", os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_TRUNC)
    os.write(new, b"".join(json.dumps(pair).encode() + b"\n" for pair in state.items()))
    os.fsync(new)
    os.rename(f"{sys.argv[1]}/new", f"{sys.argv[1]}/log")
    log = new


class Handler(socketserver.StreamRequestHandler):
    def word(self) -> str:
        return self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2].decode()

    def set(self, key: str, value: str) -> None:
        if bug == "dies-when-grown" and os.fstat(log).st_size > 300_000:
            os.abort()
        if is_read_only or bug == "quota" and key not in state and len(state) >= 8:
            self.wfile.write(b"-OOM no room\r\n")
            return
        if bug == "busy" and committing.locked():
            self.wfile.write(b"-ERR database is locked\r\n")
            return
        # With "group", a writer relies on a sync that began before its write.
        skips_sync = bug == "group" and committing.locked()
        is_early = bug == "early" and key == "k3" and key not in state
        with committing:
            state[key] = value
            os.write(log, json.dumps([key, value]).encode() + b"\n")
            if is_early:
                self.wfile.write(b"+OK\r\n")
            if not skips_sync:
                os.fsync(log)
        if not is_early:
            self.wfile.write(b"+OK\r\n")

    def handle(self) -> None:
        while head := self.rfile.readline():
            match [self.word() for _ in range(int(head[1:]))]:
                case ["SET", key, value]:
                    self.set(key, value)
                case ["GET", key]:
                    self.wfile.write(f"+{state[key]}\r\n".encode() if key in state else b"$-1\r\n")
                case ["COMPACT"]:
                    compact()
                    self.wfile.write(b"+OK\r\n")
                case _:
                    self.wfile.write(b"+OK\r\n")


if bug == "aborts-as-it-stops":
    signal.signal(signal.SIGTERM, lambda *_: os.abort())
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 6379), Handler).serve_forever()

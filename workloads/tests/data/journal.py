"""An embedded store with a log of JSON lines and a snapshot: `journal.py DIR BUG`."""

import ctypes
import json
import os
import sys
import time

from ordeal_client import Client, Fail, serve

os.chdir(sys.argv[1])
bug = sys.argv[2]
if bug == "outside":
    os.makedirs("lock", exist_ok=True)
    os.chdir("..")
if bug == "stale-lock":
    os.mkdir("lock")
if bug == "hangs-on-leftover" and os.path.exists("snapshot.tmp"):
    time.sleep(1000)
if bug == "slow-on-leftover" and os.path.exists("snapshot.tmp"):
    time.sleep(13)
    os.remove("snapshot.tmp")
state = {}
if os.path.exists("snapshot"):
    with open("snapshot") as snapshot:
        try:
            state = json.load(snapshot)
        except OSError:
            if bug != "skips-snapshot":
                raise
log = os.open("log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
text = os.read(log, 1 << 24)
whole = text[: text.rfind(b"\n") + 1]
for line in whole.splitlines():
    state.update(json.loads(line))
if whole != text and bug != "torn-tail":
    if bug == "unsafe-repair":
        os.ftruncate(log, 0)
        os.write(log, whole)
    os.ftruncate(log, len(whole))
if bug == "empties-log":
    os.ftruncate(log, 0)


class Journal(Client):
    def ready(self):
        return True

    def get(self, key):
        value = state.get(key)
        return value[:100] if bug == "truncates" and isinstance(value, str) else value

    def set(self, key, value):
        if bug == "read-only-after-tear" and whole != text:
            raise Fail("the log was torn")
        state[key] = value
        if bug in ("buffered", "buffered-and-empties-snapshot"):
            return
        os.write(log, json.dumps({key: value}).encode() + b"\n")
        if bug != "no-sync":
            ctypes.CDLL(None).syncfs(log)
        if bug == "late-compaction" and os.fstat(log).st_size > 100_000:
            os.ftruncate(log, 0)
            os.write(log, json.dumps(state).encode() + b"\n")
            os.fsync(log)
        if bug == "drops-a-key" and len(state) == 50 and "k10030" in state:
            del state["k10030"]
            self.other(None)
        if bug == "late-unsynced-snapshot" and os.fstat(log).st_size > 100_000:
            self.other(None)

    def other(self, request):
        print("maintained")
        with open("snapshot.tmp", "w") as new:
            json.dump(state, new)
            new.flush()
            if bug not in ("unsynced-snapshot", "late-unsynced-snapshot"):
                os.fsync(new.fileno())
        if bug == "two-renames" and os.path.exists("snapshot"):
            os.rename("snapshot", "snapshot.old")
        if bug == "buffered-and-empties-snapshot":
            open("snapshot", "w").close()
        try:
            os.rename("snapshot.tmp", "snapshot")
        except OSError:
            if bug == "forgets":
                state.clear()
            raise
        os.ftruncate(log, 0)


serve(Journal())

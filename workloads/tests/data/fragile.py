"""A register store whose bugs can be switched on in any combination.

    fragile.py DATA 'SWITCH...' [NODE MEMBERS STRIKES]

`stale:0.2` applies at a fifth of its chances, and `stale@0.2` in a fifth of the store's starts. Without MEMBERS it has
one node, and each request takes 10 ms, one at a time. With them, the leader keeps the data and the others forward to
it.

A switch can also be a mutation, TRIGGER/PLACE/FUNCTION/EFFECT, which acts on the requests of clients. Each time that
one does, the node adds a line to STRIKES. `ci/mutants` thus tells a wrong pass from a run that never met the bug. With
`compacts`, so does a node that aborts, applies a request twice, or returns a key without its last write.

`/counted/KEY/VALUE` is a write that returns the number of writes since the start, and `/state` returns the data folder.
`/peek/KEY` is the read step of a cas. It is a function of its own, so that a mutation can leave `get` intact.
"""

import fcntl
import hashlib
import json
import os
import random
import re
import signal
import socket
import socketserver
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote

Reply = tuple[int, str]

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
    "failover": "keeps the data on a disk that all nodes share, and replaces a leader that cannot be reached",
    "strict": "refuses writes at followers",
    "compacts": "keeps its keys in a folder, and moves them into a snapshot now and then",
    "unsynced-set": "does not sync a set",
    "unsynced-cas": "does not sync a cas",
    "unsynced-delete": "does not sync a delete",
    "unsynced-append": "does not sync an append",
    "unsynced-folder": "does not sync the folder after a rename",
    "dies-compacting": "aborts in its second compaction since a start",
    "short-snapshot": "leaves the last write out of a snapshot",
    "forgets-retries": "applies a repeated append again after a restart",
    "panics-at-stop": "panics when it is asked to stop",
    "panics-at-recovery": "panics when it restarts with a snapshot",
    "slow-start": "needs two seconds to start",
    "quota": "holds at most 200 keys",
    "short-values": "refuses values of more than 500 bytes",
    "needs-peers": "serves only once it has reached all other nodes",
}
TRIGGERS = {
    "start": "always",
    "restart": "the node has run before",
    "second-start": "it has run exactly once before, so the next restart repairs it",
    "third-start": "it has run twice before",
    "stop": "its last exit was graceful",
    "power": "it has lost unsynced data",
    "pause": "this process was paused",
    "outage": "this process has failed to reach the leader",
    "elected": "this process has taken over",
    "deposed": "this process was replaced as the leader",
}
RATES: dict[str, float] = {}
MUTATIONS = [switch.split("/") for switch in sys.argv[2].split() if "/" in switch]
for switch, mark, share in re.findall(r"([^\s:@]+)([:@]?)(\S*)", sys.argv[2]):
    assert switch in SWITCHES or switch.split("/")[0] in TRIGGERS, f"unknown switch {switch}"
    RATES[switch] = random.random() < float(share) if mark == "@" else float(share or 1)

OWN = Path(sys.argv[1])
NODE, ADDRESSES, STRIKES = sys.argv[3:] or ["n1", "", os.devnull]
MEMBERS = {f"n{number}": address for number, address in enumerate(ADDRESSES.split(","), 1) if address}
# With failover, the nodes share their data in the run's folder, which no fault affects.
DATA = OWN.parent.parent / "shared" if "failover" in RATES else OWN
DATA.mkdir(exist_ok=True)
KEYS = DATA / "keys" if "compacts" in RATES else DATA
KEYS.mkdir(exist_ok=True)
SNAPSHOT = DATA / "snapshot"
SNAPSHOT_WRITES = 60
DELETED = "deleted"
# What each key may hold, on a disk that no fault affects.
TRUTH = Path(f"{STRIKES}-{hashlib.sha256(str(OWN.resolve()).encode()).hexdigest()[:8]}")
HOST = os.environ.get("HOST_ADDRESS", "0.0.0.0")
RESTARTED = (OWN / "started").exists()
STARTED = time.monotonic()
(OWN / "started").touch()
PEER_PORT = 9000
# A dump or a compaction takes longer than a request for one key.
PEER_TIMEOUT = 3 if "compacts" in RATES else 0.5
# The share of requests that an effect corrupts, for the effects that return wrong responses.
RARE = 0.05
lock = threading.Lock()
writes = 0
previous: dict[str, str | None] = {}
first_reads: dict[str, Reply] = {}
windows: dict[int, int] = {}
snapshot: dict[str, str] = json.loads(SNAPSHOT.read_text()) if SNAPSHOT.exists() else {}
requests_seen: set[str] = set()
has_met_peers = "needs-peers" not in RATES
# When each trigger last occurred.
events = {"start": STARTED}


def applies(name: str) -> bool:
    return random.random() < RATES.get(name, 0)


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def lazy_log(key: str) -> Path | None:
    half = "odd" if key.endswith(tuple("13579")) else "even"
    return DATA / f"{half}.log" if f"lazy-{half}" in RATES else None


def strike(bug: str) -> None:
    with open(STRIKES, "a") as strikes:
        print(bug, file=strikes)


def panic(bug: str) -> None:
    strike(bug)
    print("panic: index out of range\n\ngoroutine 7 [running]:\nmain.store(...)\n\tmain.go:40 +0x1d", flush=True)
    os._exit(2)


def entry(key: str) -> str | None:
    """A key's value, and below it the ids of the requests that appended to it."""
    found = (KEYS / key).read_text() if (KEYS / key).exists() else snapshot.get(key)
    return None if found == DELETED else found


def read(key: str) -> str | None:
    if log := lazy_log(key):
        return dict(re.findall(r"(\S+) (.*)\n", log.read_text())).get(key) if log.exists() else None
    return found and found.split("\n")[0] if (found := entry(key)) is not None else None


def names() -> set[str]:
    return {*snapshot, *(file.name for file in KEYS.iterdir())}


def compact(last: str) -> None:
    if writes == 2 * SNAPSHOT_WRITES and applies("dies-compacting"):
        panic("dies-compacting")
    files = list(KEYS.iterdir())
    snapshot.update({it.name: it.read_text() for it in files if it.name != last or not applies("short-snapshot")})
    (DATA / "new").write_text(json.dumps(snapshot))
    sync(DATA / "new")
    (DATA / "new").rename(SNAPSHOT)
    sync(DATA)
    for file in files:
        file.unlink()
    sync(KEYS)


def expect(key: str, *values: str | None) -> None:
    if "compacts" in RATES:
        TRUTH.mkdir(exist_ok=True)
        # The crash states of one recording share this folder.
        new = TRUTH / f"new-{random.getrandbits(64)}"
        new.write_text(json.dumps(values))
        new.rename(TRUTH / key)


def notice_loss(key: str) -> None:
    if (TRUTH / key).exists() and entry(key) not in json.loads((TRUTH / key).read_text()):
        strike("loss")
        expect(key, entry(key))


def write(key: str, value: str, function: str = "set") -> None:
    if applies("stale"):
        previous[key] = read(key)
    if log := lazy_log(key):
        with log.open("a") as file:
            print(key, value, file=file)
        if not applies(f"lazy-{log.stem}"):
            sync(log)
            sync(DATA)
        return
    is_durable = applies("durable") and not applies(f"unsynced-{function}")
    (DATA / "new").write_text(value)
    if is_durable:
        sync(DATA / "new")
    print("renaming", flush=True)
    (DATA / "new").rename(KEYS / key)
    print("renamed", flush=True)
    if is_durable and not applies("unsynced-folder"):
        sync(KEYS)
    if applies("eager"):
        threading.Thread(target=sync, args=[DATA / key]).start()


@contextmanager
def exclusive() -> Iterator[None]:
    with lock:
        if "failover" not in RATES:
            yield
            return
        with (DATA / "lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield


def appended(key: str, piece: str, request: str) -> str:
    text, *requests = (entry(key) or "").split("\n")
    is_repeat = request in requests
    if is_repeat and request not in requests_seen and applies("forgets-retries"):
        strike("forgets-retries")
        is_repeat = False
    requests_seen.add(request)
    return "\n".join([text, *requests] if is_repeat else [text + piece, *requests, request])


def apply(function: str, key: str, *values: str) -> Reply:
    global writes
    with exclusive():
        time.sleep(3600 if RESTARTED and applies("hung") and writes else 0 if MEMBERS else 0.01)
        if function == "dump":
            keys = [name for name in names() if name.startswith(key)]
            for name in keys:
                notice_loss(name)
            return 200, json.dumps({name: read(name) for name in keys})
        if function in ("get", "peek"):
            notice_loss(key)
            found = "987654" if applies("garble") else previous.pop(key, read(key))
            return (404, "no such key") if found is None else (200, found)
        if function == "cas" and read(key) != (None if values[0] == "absent" else values[0]):
            return 409, "another value"
        if "quota" in RATES and key not in names() and len(names()) >= 200:
            return 503, "the quota is used up"
        if "short-values" in RATES and len("".join(values)) > 500:
            return 503, "the value is too long"
        value = DELETED if function == "delete" else appended(key, *values) if function == "append" else values[-1]
        if not applies("drop"):
            expected = None if function == "delete" else value
            expect(key, entry(key), expected)
            write(key, value, function)
            expect(key, expected)
            writes += 1
            if "compacts" in RATES and writes % SNAPSHOT_WRITES == 0:
                compact(key)
        if function == "counted":
            return 200, str(writes)
        return (503, "refused") if applies("refuse") else (200, "".join(values[-1:]))


# Replication.


def leader() -> str:
    return "failover" in RATES and read("leader") or "n1"


def call(node: str, request: list[str]) -> Reply | None:
    host, _, port = MEMBERS[node].partition(":")
    try:
        with socket.create_connection((host, int(port or PEER_PORT)), timeout=PEER_TIMEOUT) as peer:
            peer.sendall(json.dumps(request).encode() + b"\n")
            status, body = json.loads(peer.makefile().readline())
            return status, body
    except (OSError, ValueError):
        return None


def execute(request: list[str], delay: float = 0) -> Reply:
    time.sleep(delay)
    if (owner := leader()) == NODE:
        return apply(*request)
    if "strict" in RATES and request[0] in ("set", "cas"):
        return 503, "not the leader"
    if not (reply := call(owner, request)):
        events["outage"] = time.monotonic()
    return reply or (504, "the leader does not respond")


class Peer(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with suppress(OSError, ValueError):
            request = json.loads(self.rfile.readline())
            self.wfile.write(json.dumps(apply(*request) if request else (200, "")).encode() + b"\n")


class PeerServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64


def follow() -> None:
    """Takes over from a leader that it cannot reach, if it can reach another node."""
    led = False
    while True:
        time.sleep(0.3)
        owner = leader()
        if led and owner != NODE:
            events["deposed"] = time.monotonic()
        led = owner == NODE
        others = (node for node in MEMBERS if node not in (NODE, owner))
        if not led and not call(owner, []) and any(call(node, []) for node in others):
            with exclusive():
                if leader() == owner:
                    write("leader", NODE)
                    events["elected"] = time.monotonic()


# Mutations. An effect returns the reply, or None to let the request through. `since` is when its trigger occurred.

EFFECTS: dict[str, Callable[[list[str], float], Reply | None]] = {}


def effect(share: float = 1):
    def register(function: Callable[[list[str], float], Reply | None]) -> None:
        EFFECTS[function.__name__] = lambda *args: function(*args) if random.random() < share else None

    return register


def later(request: list[str], delay: float) -> None:
    threading.Thread(target=execute, args=[request, delay], daemon=True).start()


# Each of these effects makes an operation stop working.


@effect()
def refuse(request, since):
    return 503, "refused"


@effect()
def hang(request, since):
    return 0, "hang"


@effect(0.9)
def seldom(request, since):
    """Lets one request in ten through, and does not respond to the others."""
    return 0, "hang"


@effect()
def reset(request, since):
    return 0, "reset"


@effect()
def mute(request, since):
    """Executes the request, but reports a timeout."""
    execute(request)
    return 504, "timed out"


@effect()
def shard(request, since):
    """Refuses half of the keys."""
    return (503, "the shard is down") if sum(request[1].encode()) % 2 else None


@effect()
def corrupt(request, since):
    """Fails on half of the keys, with an error that no other effect returns."""
    return (500, "checksum mismatch") if sum(request[1].encode()) % 2 else None


@effect()
def reject(request, since):
    """Refuses half of the keys with a status that may also mean a wrong request."""
    return (400, "the table is missing") if sum(request[1].encode()) % 2 else None


@effect()
def locked(request, since):
    """Refuses one key, which the load replaces after a few hundred operations."""
    return (503, "the key is locked") if request[1].endswith("k9") else None


@effect()
def deadlock(request, since):
    """Does not respond to requests for one key."""
    return (0, "hang") if request[1].endswith("k9") else None


@effect()
def blocked(request, since):
    """Does not respond to requests for a quarter of the keys."""
    return None if sum(request[1].encode()) % 4 else (0, "hang")


@effect()
def loop(request, since):
    """Redirects requests for one key, as a node with a stale shard map does."""
    return (307, "ask another node") if request[1].endswith("k9") else None


@effect()
def absent(request, since):
    """Fails on a key that does not exist."""
    return (503, "no index entry") if execute(["get", request[1]])[0] == 404 else None


@effect()
def conflict(request, since):
    """Returns an error instead of a mismatch."""
    reply = execute(request)
    return (500, "unhandled conflict") if reply[0] == 409 else reply


@effect()
def outrun(request, since):
    """Reports a lost race for every cas of an existing key."""
    return None if request[2] == "absent" else (409, "another value")


@effect()
def jammed(request, since):
    """Reports a lost race for a quarter of the keys, even if they are absent."""
    return None if sum(request[1].encode()) % 4 else (409, "another value")


@effect()
def frozen(request, since):
    """Keeps returning the first value that it read, for half of the keys."""
    if sum(request[1].encode()) % 2 and (reply := execute(request))[0] == 200:
        first = first_reads.setdefault(request[1], reply)
        return None if first == reply else first
    return None


# These give wrong answers.


@effect(RARE)
def drop(request, since):
    return 200, ""


@effect(RARE)
def stale(request, since):
    return first_reads.get(request[1])


@effect(RARE)
def garble(request, since):
    return 200, "987654321"


@effect(RARE)
def vanish(request, since):
    return (404, "no such key") if request[1] in first_reads else None


@effect(RARE)
def deny(request, since):
    """Applies a write, and reports that it did not."""
    return (503, "refused") if execute(request)[0] == 200 else (504, "timed out")


@effect(RARE)
def repeat(request, since):
    reply = execute(request)
    later(request, 0.3)
    return reply


@effect(RARE)
def blind(request, since):
    """A cas that does not compare."""
    return execute(["set", request[1], request[-1]])


# These effects disrupt clients, but violate no guarantee.


@effect(0.2)
def flaky(request, since):
    return 503, "try again"


@effect(0.1)
def wordy(request, since):
    """Refuses some requests, each time in other words."""
    return 503, " ".join("".join(random.choices("abcdefgh", k=5)) for _ in range(3))


def shard_owner(key: str) -> str:
    return f"n{sum(key.encode()) % len(MEMBERS) + 1}"


@effect()
def owned(request, since):
    """Refuses the keys of the other nodes' shards."""
    return (503, "not the owner") if shard_owner(request[1]) != NODE else None


@effect()
def paired(request, since):
    """Refuses a third of the keys, with the same error as `shard`. Each key has two replicas."""
    return (503, "the shard is down") if shard_owner(request[1]) == NODE else None


@effect()
def routed(request, since):
    """Redirects a third of the keys. Each key has two replicas."""
    return (307, "ask another node") if shard_owner(request[1]) == NODE else None


@effect()
def slow(request, since):
    return execute(request, 0.2)


@effect()
def warming(request, since):
    return (503, "warming up") if time.monotonic() < since + 8 else None


@effect()
def limited(request: list[str], since: float) -> Reply | None:
    """Serves 200 requests in each window of ten seconds."""
    window = int(time.monotonic() - since) // 10
    windows[window] = windows.get(window, 0) + 1
    return (503, "too many requests") if windows[window] > 200 else None


@effect()
def ramping(request: list[str], since: float) -> Reply | None:
    """Admits a growing share of the requests for ten seconds."""
    return (503, "slow start") if 10 * random.random() > time.monotonic() - since else None


@effect()
def loading(request: list[str], since: float) -> Reply | None:
    """Loads four ranges of keys, one every two seconds."""
    return (503, "the range is loading") if time.monotonic() < since + sum(request[1].encode()) % 4 * 2 else None


@effect()
def leased(request: list[str], since: float) -> Reply | None:
    """Keeps a quarter of the keys locked until a lease of ten seconds has ended."""
    return (503, "the key is locked") if time.monotonic() < since + 10 and not sum(request[1].encode()) % 4 else None


@effect()
def moving(request: list[str], since: float) -> Reply | None:
    """Like `owned`, but the shards move every seven seconds."""
    return (503, "not the owner") if shard_owner(f"{request[1]}{time.monotonic() // 7}") != NODE else None


@effect(RARE)
def delayed(request, since):
    """Reports a timeout, and applies the write a second later."""
    later(request, 1)
    return 504, "timed out"


def mutated(request: list[str]) -> Reply:
    places = ("all", NODE, "leader" if leader() == NODE else "followers")
    for trigger, place, function, name in MUTATIONS:
        is_active = trigger in events and place in places and function in ("any", request[0])
        if is_active and (reply := EFFECTS[name](request, events[trigger])):
            strike(f"{trigger}/{place}/{function}/{name}")
            return reply
    reply = execute(request)
    if request[0] == "get" and reply[0] == 200:
        first_reads.setdefault(request[1], reply)
    return reply


def watch_for_triggers() -> None:
    def mark(name: str, text: str) -> None:
        (OWN / name).write_text(text)
        sync(OWN / name)
        sync(OWN)

    def stop(*_: object) -> None:
        if applies("panics-at-stop"):
            panic("panics-at-stop")
        mark("stopped", "1")
        os._exit(0)

    def notice_pauses() -> None:
        while True:
            before = time.monotonic()
            time.sleep(0.1)
            if time.monotonic() - before > 0.8:
                events["pause"] = time.monotonic()

    found = {name: (OWN / name).exists() and (OWN / name).read_text() for name in ("again", "stopped", "unsynced")}
    causes = {"restart": True, "third-start": found["again"], "stop": found["stopped"], "power": not found["unsynced"]}
    causes["second-start"] = not found["again"]
    events.update({trigger: STARTED for trigger, has_occurred in causes.items() if RESTARTED and has_occurred})
    for name, text in ("again", "1" * RESTARTED), ("stopped", ""), ("unsynced", ""), ("started", ""):
        mark(name, text)
    (OWN / "unsynced").write_text("1")
    signal.signal(signal.SIGTERM, stop)
    threading.Thread(target=notice_pauses, daemon=True).start()


def answer(path: str) -> Reply:
    global has_met_peers
    has_met_peers = has_met_peers or all(call(node, []) for node in MEMBERS)
    if not has_met_peers:
        return 503, "waiting for the other nodes"
    if path == "/ready":
        return 200, "ready"
    if path == "/leader":
        return 200, leader()
    if path == "/state":
        return 200, f'{{"index":1,"state":"{DATA}"}}'
    if path == "/compact":
        sync(DATA / "started")
        return 200, "compacted"
    if RESTARTED and applies("forgetful"):
        return 410, "no such table"
    if RESTARTED and (applies("wedged") or applies("late") and time.monotonic() < STARTED + 2):
        return 503, "recovering"
    _, *request = map(unquote, path.split("/"))
    if request[0] not in ("counted", "cas", "dump", "peek", "delete", "append"):
        request.insert(0, "set" if request[1:] else "get")
    if request[2:] and RESTARTED and applies("read-only"):
        return 503, "read-only"
    return mutated(request)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def log_message(self, format: str, *args: object) -> None:
        pass

    def do_GET(self) -> None:
        status, body = answer(self.path)
        if not status:
            time.sleep(3600 if body == "hang" else 0)
            self.close_connection = True
            return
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
if snapshot and applies("panics-at-recovery"):
    panic("panics-at-recovery")
if applies("slow-start"):
    time.sleep(2)
if applies("durable"):
    # A kill may have come between a rename and its sync.
    sync(KEYS)
    sync(DATA)
if MEMBERS:
    watch_for_triggers()
    threading.Thread(target=PeerServer((HOST, PEER_PORT), Peer).serve_forever, daemon=True).start()
    ThreadingHTTPServer.request_queue_size = 64
if "failover" in RATES:
    threading.Thread(target=follow, daemon=True).start()
print("started", flush=True)
ThreadingHTTPServer((HOST, 8000), Handler).serve_forever()

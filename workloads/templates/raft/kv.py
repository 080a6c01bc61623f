"""A small key-value store on Raft, without snapshots or membership changes. Reads go through the log too.

    kv.py --id 1 --addr 127.0.0.1:8001 --peers 127.0.0.1:8002,127.0.0.1:8003

It keeps its log in the working directory, and serves GET /status, GET /kv/KEY, PUT /kv/KEY, POST /append/KEY and
POST /handover. An append has a client's id and a sequence number, and is applied only once.
"""

from __future__ import annotations

import argparse
import http.client
import http.server
import json
import random
import sqlite3
import threading
import time
from typing import Any

SETUP = """
    PRAGMA locking_mode = exclusive;
    PRAGMA journal_mode = wal;
    PRAGMA synchronous = full;
    CREATE TABLE IF NOT EXISTS votes (term INTEGER PRIMARY KEY, vote);
    CREATE TABLE IF NOT EXISTS log (position INTEGER PRIMARY KEY, term, path, value);
    PRAGMA wal_checkpoint; -- A kill can leave a commit unsynced. Sync it before it counts.
"""
Message = dict[str, Any]
Entry = tuple[int, Any, Any]  # term, path and value; an entry without a value changes nothing


class Raft:
    """One node. Hold `changed` to use it."""

    def __init__(self, name: str, peers: list[str], file: str, heartbeat: float) -> None:
        self.name, self.peers, self.changed = name, peers, threading.Condition()
        self.heartbeat = heartbeat
        self.disk = sqlite3.connect(file, check_same_thread=False)
        self.disk.executescript(SETUP)
        last_vote = self.disk.execute("SELECT * FROM votes ORDER BY term DESC").fetchone() or (0, None)
        self.term: int = last_vote[0]
        self.vote: str | None = last_vote[1]
        self.log: list[Entry] = [(0, None, None)]
        self.log += self.disk.execute("SELECT term, path, value FROM log ORDER BY position")
        self.role, self.committed, self.election_at = "follower", 0, 0.0
        self.data: dict[str, str] = {}
        self.sessions: dict[int, int] = {}  # Each client's last sequence number.
        self.votes: set[str] = set()
        self.next: dict[str, int] = {}
        self.matched: dict[str, int] = {}
        self.successor, self.handover_until = "", 0.0
        self.postpone_election()

    def is_handing_over(self) -> bool:
        """Meanwhile the leader accepts no request, so that its successor can catch up and win an election."""
        return time.monotonic() < self.handover_until

    def postpone_election(self) -> None:
        self.election_at = time.monotonic() + random.uniform(5, 10) * self.heartbeat

    def become(self, role: str, term: int, vote: str | None) -> None:
        with self.disk:
            self.disk.execute("REPLACE INTO votes VALUES (?, ?)", (term, vote))
        self.role, self.term, self.vote = role, term, vote
        self.changed.notify_all()

    def store(self, start: int, entries: list[Entry]) -> None:
        """Replaces the log from `start` on."""
        with self.disk:
            self.disk.execute("DELETE FROM log WHERE position >= ?", (start,))
            rows = [(position, *entry) for position, entry in enumerate(entries, start)]
            self.disk.executemany("INSERT INTO log VALUES (?, ?, ?, ?)", rows)
        self.log[start:] = entries

    def apply(self, path: str, body: str) -> None:
        _, function, key = path.split("/", 2)
        if function == "kv":
            self.data[key] = body
            return
        append = json.loads(body)
        if append["sequence"] > self.sessions.get(append["client"], 0):
            self.sessions[append["client"]] = append["sequence"]
            self.data[key] = self.data.get(key, "") + append["text"]

    def commit(self, position: int) -> None:
        if position > self.committed:
            for _, path, body in self.log[self.committed + 1 : position + 1]:
                if body is not None:
                    self.apply(path, body)
            self.committed = position
            self.changed.notify_all()

    def count_copies(self) -> None:
        """Commits what a majority has stored, if it ends with an entry of this term."""
        position = sorted([len(self.log) - 1, *self.matched.values()])[len(self.peers) // 2]
        if self.log[position][0] == self.term:
            self.commit(position)

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)
        if 2 * len(self.votes) > len(self.peers) + 1:
            self.role = "leader"
            self.next, self.matched = dict.fromkeys(self.peers, len(self.log)), dict.fromkeys(self.peers, 0)
            self.changed.notify_all()

    def propose(self, path: str, value: str | None) -> bool:
        """Appends an entry, and returns whether it was committed in time."""
        position, term = len(self.log), self.term
        self.store(position, [(term, path, value)])
        self.count_copies()
        self.changed.notify_all()
        self.changed.wait_for(lambda: self.committed >= position or self.term != term, timeout=1)
        return self.committed >= position and self.log[position][0] == term

    def receive(self, request: Message) -> bool:
        """Handles a request for a vote, or one with entries. Returns whether it was granted."""
        if request["term"] > self.term:
            self.become("follower", request["term"], None)
        if request["term"] < self.term:
            return False
        last_term, last = request["last"]
        if "entries" not in request:
            if self.vote not in (None, request["from"]) or (last_term, last) < (self.log[-1][0], len(self.log) - 1):
                return False
            self.become("follower", self.term, request["from"])
            self.postpone_election()
            return True
        self.role = "follower"
        self.postpone_election()
        if last >= len(self.log) or self.log[last][0] != last_term:
            return False
        entries = [(term, path, value) for term, path, value in request["entries"]]
        if self.log[last + 1 : last + 1 + len(entries)] != entries:
            self.store(last + 1, entries)
        self.commit(min(request["committed"], last + len(entries)))
        if request["successor"] == self.name:
            self.election_at = 0
        return True

    def next_request(self, peer: str) -> Message | None:
        self.changed.wait_for(lambda: self.role == "leader" and self.next[peer] < len(self.log), self.heartbeat)
        last = self.next[peer] - 1 if self.role == "leader" else len(self.log) - 1
        request = {"from": self.name, "term": self.term, "last": (self.log[last][0], last)}
        if self.role == "leader":
            entries = self.log[last + 1 : last + 501]
            successor = self.successor if self.is_handing_over() and not entries else None
            return {**request, "entries": entries, "committed": self.committed, "successor": successor}
        return request if self.role == "candidate" else None

    def handle_response(self, peer: str, request: Message, response: Message) -> None:
        if response["term"] > self.term:
            self.become("follower", response["term"], None)
        if request["term"] != self.term:
            return
        if self.role == "candidate" and response["granted"]:
            self.count_vote(peer)
        elif "entries" in request and response["granted"]:
            self.matched[peer] = request["last"][1] + len(request["entries"])
            self.next[peer] = self.matched[peer] + 1
            self.count_copies()
        elif "entries" in request:
            self.next[peer] = min(response["committed"] + 1, len(self.log))

    def talk_to(self, peer: str) -> None:
        connection = http.client.HTTPConnection(peer, timeout=0.5)
        while True:
            with self.changed:
                request = self.next_request(peer)
            if request is None:
                continue
            try:
                connection.request("POST", "/raft", json.dumps(request).encode())
                response = json.load(connection.getresponse())
            except (OSError, ValueError, http.client.HTTPException):
                connection.close()
                time.sleep(self.heartbeat)
                continue
            with self.changed:
                self.handle_response(peer, request, response)

    def hold_elections(self) -> None:
        while True:
            time.sleep(self.heartbeat / 5)
            with self.changed:
                if self.role == "leader":
                    self.postpone_election()
                elif time.monotonic() > self.election_at:
                    self.become("candidate", self.term + 1, self.name)
                    self.postpone_election()
                    self.votes = set()
                    self.count_vote(self.name)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_: object) -> None:
        pass

    def execute(self, body: str) -> tuple[int, Message]:
        if self.path == "/status":
            return 200, {"role": raft.role, "term": raft.term}
        if self.path == "/raft":
            granted = raft.receive(json.loads(body))
            return 200, {"granted": granted, "term": raft.term, "committed": raft.committed}
        if raft.role != "leader" or raft.is_handing_over():
            return 421, {"error": "not the leader"}
        if self.path == "/handover":
            raft.successor, raft.handover_until = body.removeprefix("n"), time.monotonic() + 5 * raft.heartbeat
            return 200, {}
        if not self.path.startswith(("/kv/", "/append/")):
            return 404, {"error": "no such route"}
        key = self.path.split("/", 2)[2]
        if not raft.propose(self.path, body if self.command != "GET" else None):
            return 503, {"error": "not committed yet"}
        return (200, {"value": raft.data[key]}) if key in raft.data else (404, {"error": "no such key"})

    def respond(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        request = self.rfile.read(length)
        if len(request) < length or (self.command != "GET" and length == 0):
            self.close_connection = True  # The request was cut short.
            return
        with raft.changed:
            status, fields = self.execute(request.decode())
        body = json.dumps(fields).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = respond  # noqa: N815


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    for flag in "--id", "--addr", "--peers":
        parser.add_argument(flag, required=True)
    parser.add_argument("--election-ms", type=int, default=500, help="the shortest election timeout: five heartbeats")
    args = parser.parse_args()
    raft = Raft(args.id, [peer for peer in args.peers.split(",") if peer], f"kv-{args.id}.db", args.election_ms / 5000)
    for other in raft.peers:
        threading.Thread(target=raft.talk_to, args=(other,), daemon=True).start()
    threading.Thread(target=raft.hold_elections, daemon=True).start()
    host, port = args.addr.split(":")
    http.server.ThreadingHTTPServer.request_queue_size = 128
    http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()

"""A client program with every operation, whose store is an SQLite file that all its processes share."""

import sqlite3
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ordeal_client import Client, Message, Mismatch, Value, serve

db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)
db.execute("pragma synchronous = off")


@contextmanager
def atomically() -> Iterator[None]:
    db.execute("begin immediate")
    with db:
        yield


class Sqlite(Client):
    def ready(self) -> bool:
        print("a client may print")
        return True

    def setup(self, nodes: int) -> None:
        db.execute("create table if not exists log (rev integer primary key, key, value, request unique)")
        db.execute("create table if not exists leases (id primary key, holds unique)")

    def leader(self) -> str:
        return "n1"

    def get(self, key: str) -> Value:
        row = db.execute("select value from log where key = ? order by rev desc limit 1", [key]).fetchone()
        return row and row[0]

    def set(self, key: str, value: Value) -> int | None:
        # A repeated request is ignored.
        return db.execute("insert or ignore into log values (null, ?, ?, ?)", [key, value, self.request]).lastrowid

    def delete(self, key: str) -> int | None:
        return self.set(key, None)

    def cas(self, key: str, old: Value, new: Value) -> int | None:
        with atomically():
            if self.get(key) != old:
                raise Mismatch(self.get(key))
            return self.set(key, new)

    def extend(self, key: str, suffix: str) -> None:
        old = self.get(key)
        self.set(key, suffix if old is None else f"{old}{suffix}")

    def append(self, key: str, suffix: str) -> None:
        with atomically():
            self.extend(key, suffix)

    def txn(self, compare: list[Message], then: list[Message]) -> list[Value]:
        with atomically():
            if any(self.get(condition["key"]) != condition["expected"] for condition in compare):
                raise Mismatch
            results = []
            for step in then:
                if step["op"] != "get":
                    (self.set if step["op"] == "set" else self.extend)(step["key"], step["value"])
                results.append(self.get(step["key"]) if step["op"] == "get" else None)
            return results

    def watch(self, prefix: str, after: int) -> list[tuple[int, str, Value]]:
        time.sleep(0.02)
        query = "select rev, key, value from log where rev > ? and key like ? order by rev"
        return db.execute(query, [after, prefix + "%"]).fetchall()

    def other(self, request: Message) -> list[tuple[str, Value]] | None:
        """Scans, and leases, which end only when they are revoked."""
        if request["f"] == "scan":
            latest = "select max(rev) from log where key >= :from and key < :to group by key"
            query = f"select key, value from log where rev in ({latest}) and value not null order by key limit :limit"
            return db.execute(query, request["value"]).fetchall()
        statement = {
            "grant": "insert into leases values (:value, null)",
            "lock": "update or ignore leases set holds = :key where id = :value",
            "revoke": "delete from leases where id = :value",
        }[request["f"]]
        # A lock is waited for a little, as a real one would be.
        for _ in range(20 if request["f"] == "lock" else 1):
            if db.execute(statement, request).rowcount == 1:
                return None
            time.sleep(0.01)
        raise Mismatch


serve(Sqlite())

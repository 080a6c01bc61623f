"""A client program that opens SQLite itself. Replace the SQL with calls to your library.

It is killed and started again on the same files, so it must both create and recover the store.
The runner puts ordeal_client on PYTHONPATH.
"""

import sqlite3
import sys

from ordeal_client import Client, Message, Mismatch, Value, serve


class Sqlite(Client):
    def ready(self) -> bool:
        return True

    def get(self, key: str) -> Value:
        row = db.execute("select value from kv where key = ?", [key]).fetchone()
        return row[0] if row else None

    def set(self, key: str, value: Value) -> None:
        db.execute("insert or replace into kv values (?, ?)", [key, value])

    def delete(self, key: str) -> None:
        db.execute("delete from kv where key = ?", [key])

    # Requests arrive one at a time, so nothing comes between a read and a write.
    def cas(self, key: str, old: Value, new: Value) -> None:
        if self.get(key) != old:
            raise Mismatch(self.get(key))
        self.set(key, new)

    def append(self, key: str, suffix: str) -> None:
        old = self.get(key)
        self.set(key, suffix if old is None else f"{old}{suffix}")

    def txn(self, compare: list[Message], then: list[Message]) -> list[Value]:
        if any(self.get(condition["key"]) != condition["expected"] for condition in compare):
            raise Mismatch
        results = []
        with db:
            db.execute("begin")
            for step in then:
                if step["op"] != "get":
                    (self.set if step["op"] == "set" else self.append)(step["key"], step["value"])
                results.append(self.get(step["key"]) if step["op"] == "get" else None)
        return results

    def other(self, request: Message) -> None:
        """`maintain`: checkpoint, compact or flush."""
        db.execute("pragma wal_checkpoint(truncate)")


if __name__ == "__main__":
    data, journal, synchronous = sys.argv[1:]
    db = sqlite3.connect(f"{data}/db", isolation_level=None)
    db.execute(f"pragma synchronous = {synchronous}")
    # A disk error shows only when the result is fetched. Ignoring it would leave the old mode.
    db.execute(f"pragma journal_mode = {journal}").fetchall()
    # A kill can leave a commit unsynced. Sync it before a client reads it.
    db.execute("pragma wal_checkpoint").fetchall()
    db.execute("create table if not exists kv (key text primary key, value)")
    serve(Sqlite())
    db.close()

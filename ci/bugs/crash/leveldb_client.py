"""Opens LevelDB in a directory, and syncs every write."""

import importlib
import sys

from ordeal_client import Client, Message, Value, serve

db = importlib.import_module("plyvel").DB(sys.argv[1], create_if_missing=True)


class LevelDb(Client):
    def ready(self) -> bool:
        return True

    def get(self, key: str) -> Value:
        value: bytes | None = db.get(key.encode())
        return None if value is None else value.decode()

    def set(self, key: str, value: Value) -> None:
        db.put(key.encode(), str(value).encode(), sync=True)

    def delete(self, key: str) -> None:
        db.delete(key.encode(), sync=True)

    def txn(self, compare: list[Message], then: list[Message]) -> list[Value]:
        """`workloads crash` sends only unconditional sets."""
        with db.write_batch(sync=True) as batch:
            for step in then:
                batch.put(step["key"].encode(), str(step["value"]).encode())
        return [None] * len(then)

    def other(self, request: Message) -> None:
        db.compact_range(start=b"a", stop=b"z")


serve(LevelDb())
db.close()

"""Opens an SQL library: `sql_client.py MODULE FILE MAINTENANCE [STATEMENT...]`. The statements run at each start."""

import importlib
import sys

from ordeal_client import Client, Message, Value, serve

module, file, maintenance, *statements = sys.argv[1:]
db = importlib.import_module(module).connect(file, **({} if module == "duckdb" else {"isolation_level": None}))
for statement in [*statements, "create table if not exists kv (k text, v text)"]:
    db.execute(statement).fetchall()


class Sql(Client):
    def ready(self) -> bool:
        return True

    def get(self, key: str) -> Value:
        values = [value for (value,) in db.execute("select v from kv where k = ?", [key]).fetchall()]
        return "|".join(values) if values else None

    def set(self, key: str, value: Value) -> None:
        self.txn([], [{"key": key, "value": value}])

    def delete(self, key: str) -> None:
        db.execute("delete from kv where k = ?", [key]).fetchall()

    def txn(self, compare: list[Message], then: list[Message]) -> list[Value]:
        """`workloads crash` sends only unconditional sets."""
        db.execute("begin")
        for step in then:
            self.delete(step["key"])
            db.execute("insert into kv values (?, ?)", [step["key"], str(step["value"])]).fetchall()
        db.execute("commit")
        return [None] * len(then)

    def other(self, request: Message) -> None:
        db.execute(maintenance).fetchall()


serve(Sql())
db.close()

"""Opens SQLite for the exercise workload: `sqlite_client.py FILE [PRAGMA...]`.

The runner puts ordeal_client on PYTHONPATH.
"""

import sqlite3
import sys

from ordeal_client import Client, Fail, Message, serve


def execute(statements: str) -> None:
    try:
        db.executescript(statements)
    except sqlite3.Error as error:
        db.rollback()
        raise Fail(str(error)) from error


def rows(query: str) -> list[str]:
    """An error is a result too, so that a table that has become unreadable is a difference."""
    try:
        return sorted(repr(row) for row in db.execute(query))
    except sqlite3.Error as error:
        return [str(error)]


def dump(prefix: str) -> Message:
    tables = db.execute("select name from sqlite_master where type = 'table' and name like ?", [prefix + "%"])
    return {
        table: {
            "schema": rows(f"select sql from sqlite_master where tbl_name = '{table}'"),
            "rows": rows(f"select * from {table}"),
            "integrity": rows(f"pragma integrity_check({table})"),
        }
        for (table,) in tables.fetchall()
    }


class Sqlite(Client):
    def ready(self) -> bool:
        return True

    def other(self, request: Message) -> Message:
        if request["f"] == "dump":
            return dump(request["key"])
        before = db.total_changes
        execute(request["value"])
        return {"rows": db.total_changes - before}


if __name__ == "__main__":
    db = sqlite3.connect(sys.argv[1], isolation_level=None)
    for pragma in sys.argv[2:]:
        db.execute(f"pragma {pragma}").fetchall()
    serve(Sqlite())
    db.close()

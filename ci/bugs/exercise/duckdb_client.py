"""Opens DuckDB for the exercise workload: `duckdb_client.py FILE`."""

import contextlib
import importlib
import sys

from ordeal_client import Client, Fail, Message, serve

duckdb = importlib.import_module("duckdb")
db = duckdb.connect(sys.argv[1])


def rows(query: str) -> list[str]:
    return sorted(map(repr, db.execute(query).fetchall()))


class DuckDb(Client):
    def ready(self) -> bool:
        return True

    def other(self, request: Message) -> object:
        if request["f"] == "dump":
            query = f"select table_name, sql from duckdb_tables() where table_name like '{request['key']}%'"
            return {
                table: {
                    "schema": sql,
                    "indexes": rows(f"select index_name from duckdb_indexes() where table_name = '{table}'"),
                    "rows": rows(f"select * from {table}"),
                }
                for table, sql in db.execute(query).fetchall()
            }
        try:
            return rows(request["value"])
        except duckdb.FatalException as error:
            sys.exit(str(error))
        except duckdb.Error as error:
            with contextlib.suppress(duckdb.Error):
                db.rollback()
            raise Fail(str(error)) from error


serve(DuckDb())
db.close()

"""Shows without Ordeal that DuckDB cannot be opened after a torn checkpoint. Exits with 1 if that is so.

A power failure during a checkpoint can leave the old header and log, and a block of which only the first pages are new.
"""

import importlib
import sys
import tempfile
from pathlib import Path

HEADERS, BLOCK, PAGE = 3 * 4096, 256 * 1024, 4096
duckdb = importlib.import_module("duckdb")

with tempfile.TemporaryDirectory() as folder:
    live, torn = Path(folder, "live"), Path(folder, "torn")
    db = duckdb.connect(str(live))
    db.execute("create table t (v text); insert into t values ('a'); checkpoint; insert into t values ('b')")
    before, log = live.read_bytes(), Path(f"{live}.wal").read_bytes()
    db.execute("checkpoint")
    after = live.read_bytes()
    for block in range(HEADERS, len(before), BLOCK):
        for page in range(block + PAGE, block + BLOCK, PAGE):
            if before[block:page] == after[block:page] or before[page : block + BLOCK] == after[page : block + BLOCK]:
                continue
            torn.write_bytes(before[:block] + after[block:page] + before[page:])
            Path(f"{torn}.wal").write_bytes(log)
            try:
                duckdb.connect(str(torn)).execute("select * from t").close()
            except duckdb.Error as error:
                sys.exit(f"DuckDB {duckdb.__version__}, torn at byte {page}: {error}")
print(f"DuckDB {duckdb.__version__} recovers")

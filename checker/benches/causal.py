"""Measures the causal checker beside AWDIT (https://github.com/lassemoldrup/AWDIT), from file to verdict.

    python3 checker/benches/causal.py target/dist/checker AWDIT
"""

import argparse
import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

OPERATIONS, SESSIONS, KEYS = 1_000_000, 30, 1000


def write_histories(ours: Path, theirs: Path, size: int) -> None:
    """One serial history in both formats. Each transaction has `size` operations, and half of all are reads."""
    rng = random.Random(0)
    values: dict[int, int] = {}
    encode = json.JSONEncoder(separators=(",", ":")).encode
    with ours.open("w") as jsonl, theirs.open("w") as plume:
        print(encode({"ordeal": 1, "model": "rw-register"}), file=jsonl)
        for number in range(OPERATIONS // size):
            session, steps = rng.randrange(SESSIONS), []
            for key in rng.sample(range(KEYS), size):
                f = rng.choice("rw")
                if f == "w":
                    values[key] = values.get(key, 0) + 1
                steps.append((f, key, values.get(key)))
                print(f"{f}({key},{values.get(key, 0)},{session},{number})", file=plume)
            request = [(f, key, value if f == "w" else None) for f, key, value in steps]
            for index, kind, body in ((2 * number, "invoke", request), (2 * number + 1, "ok", steps)):
                event = {"index": index, "time": index, "process": session, "type": kind, "f": "txn", "value": body}
                print(encode(event), file=jsonl)


def measure(command: list[str]) -> tuple[float, float]:
    """CPU seconds and peak megabytes of a check, which must accept its history."""
    with tempfile.TemporaryFile() as output:
        _, status, usage = os.wait4(subprocess.Popen(command, stdout=output).pid, 0)
        output.seek(0)
        if status != 0 or b"Inconsistent" in output.read():
            sys.exit(f"`{' '.join(command)}` did not accept a serial history")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checker")
    parser.add_argument("awdit")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        ours, theirs = Path(folder, "history.jsonl"), Path(folder, "history.txt")
        commands = {
            "Ordeal": [args.checker, "check", "-q", "-c", "causal", str(ours)],
            "AWDIT": [args.awdit, "check", "-i", "causal", str(theirs)],
        }
        for size in (8, 1):
            write_histories(ours, theirs, size)
            rounds = [{name: measure(command) for name, command in commands.items()} for _ in range(3)]
            for name in commands:
                seconds, megabytes = (median(it[name][part] for it in rounds) for part in (0, 1))
                print(f"{size} per transaction: {name} {seconds:.2f} s, {megabytes:.0f} MB", flush=True)


if __name__ == "__main__":
    main()

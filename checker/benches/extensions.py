"""Measures the log checker against `kv`, and a model in Python against the built-in one, in CPU time.

    python3 checker/benches/extensions.py target/release/checker
"""

import json
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Operation = tuple[int, str, Any, Any]
"""A process, a function, its argument and its result."""

PROCESSES, KEYS = 20, 1000
REGISTER = Path(__file__).resolve().parents[2] / "clients/python/register.py"


def log_operations(count: int) -> Iterator[Operation]:
    """Half sends and half polls. Each key has one consumer, which polls all that is new."""
    rng = random.Random(0)
    logs: list[list[list[int]]] = [[] for _ in range(KEYS)]
    positions = [0] * KEYS
    for n in range(count):
        key = rng.randrange(KEYS) if n < count - KEYS else count - 1 - n
        if n < count - KEYS and rng.random() < 0.5:
            logs[key].append([len(logs[key]), n])
            yield rng.randrange(PROCESSES), "send", [["send", key, n]], [["send", key, logs[key][-1]]]
        else:
            yield key % PROCESSES, "poll", [["poll"]], [["poll", {key: logs[key][positions[key] :]}]]
            positions[key] = len(logs[key])


def write_log(path: Path, count: int) -> None:
    encode = json.JSONEncoder(separators=(",", ":")).encode
    with path.open("w") as out:
        print(encode({"ordeal": 1, "model": "kafka-log"}), file=out)
        for n, (process, f, argument, result) in enumerate(log_operations(count)):
            for index, kind, value in ((2 * n, "invoke", argument), (2 * n + 1, "ok", result)):
                event = {"index": index, "time": index * 1000, "process": process, "type": kind, "f": f, "value": value}
                print(encode(event), file=out)


def cpu_seconds(*command: str | Path) -> float:
    """The least CPU time of three runs, including the command's children. The history must be valid."""

    def once() -> float:
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        _, status, usage = os.wait4(process.pid, 0)
        if status != 0:
            sys.exit(f"{command} failed")
        return usage.ru_utime + usage.ru_stime

    return min(once() for _ in range(3))


def main(checker: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        kv, log = Path(folder, "kv.jsonl"), Path(folder, "log.jsonl")

        def generate(operations: int, keys: int, processes: int, *more: str) -> None:
            sizes = [f"--operations={operations}", f"--keys={keys}", f"--processes={processes}"]
            subprocess.run([checker, "generate", *sizes, *more, kv], check=True)

        generate(1_000_000, KEYS, PROCESSES)
        write_log(log, 1_000_000)
        base, other = cpu_seconds(checker, "check", "-q", kv), cpu_seconds(checker, "check", "-q", log)
        print(f"1,000,000 operations: kv {base:.2f} s, kafka-log {other:.2f} s, ratio {other / base:.1f}")
        for values, flags in (("5", ["--values=5"]), ("distinct", [])):
            generate(10_000, 100, PROCESSES, *flags)
            base = cpu_seconds(checker, "check", kv)
            other = cpu_seconds(checker, "check", kv, "--program", f"python3 -B '{REGISTER}'")
            print(f"10,000 operations, {values} values: built in {base:.3f} s, Python {other:.2f} s", end="")
            print(f", ratio {other / base:.0f}")


if __name__ == "__main__":
    main(sys.argv[1])

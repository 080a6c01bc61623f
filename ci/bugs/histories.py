"""Reads from a run's history what the run's report does not say."""

import json
import subprocess
from functools import cache
from pathlib import Path

# How long before a crash a commit may have been acknowledged, in nanoseconds.
JUST_BEFORE = 2_000_000_000


@cache
def all_cases(checker: Path, history: Path) -> str:
    """The checker's output for a history. It lists several violations, and a run reports only the first."""
    done = subprocess.run([checker, "check", "--json", history], capture_output=True, text=True, check=False)
    return done.stdout


@cache
def loses_commit_in_crash(history: Path) -> bool:
    """Whether the last read of a list lacks an append that was acknowledged just before several nodes crashed."""
    crashes: list[int] = []
    appends: list[tuple[int, str, int]] = []
    last_reads: dict[str, tuple[int, list[int]]] = {}
    with history.open() as lines:
        for event in map(json.loads, lines):
            value = event.get("value")
            if event.get("f") in ("kill", "power-failure") and value["event"] == "applied":
                if len(value["effect"].get("processes", ())) > 1:
                    crashes.append(event["time"])
            elif (event.get("f"), event.get("type")) == ("txn", "ok"):
                appends += [(event["time"], key, it) for f, key, it in value if f == "append"]
                last_reads |= {key: (event["time"], it or []) for f, key, it in value if f == "r"}
    return any(
        crash - JUST_BEFORE < time < crash < last_reads[key][0] and element not in last_reads[key][1]
        for time, key, element in appends
        if key in last_reads
        for crash in crashes
    )

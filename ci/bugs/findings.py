"""What a search has found, and the signatures that tell one bug's findings from another's."""

import json
import re
import subprocess
from dataclasses import dataclass
from functools import cache
from math import inf
from pathlib import Path
from typing import Any

Json = dict[str, Any]

CANNOT_TELL = "cannot-tell"
# The cause that a finding of `workloads crash` states, by what its files have lost. Lost metadata may be a name, a
# length or an attribute, so it gives none.
CRASH_CAUSES = {"data": "unsynced-data", "torn": "torn-write", "nothing": "bad-recovery"}
# How long before a crash a commit may have been acknowledged, in nanoseconds.
JUST_BEFORE = 2_000_000_000


def read_json(file: Path) -> Json:
    return json.loads(file.read_text()) if file.exists() else {}


@dataclass(frozen=True)
class Finding:
    # How long the search had run when it reported the finding. Infinite if that was not recorded.
    seconds: float
    folder: Path
    workload: str = ""
    anomaly: str = "a violation"
    faults: str = ""
    # Its entry in crash.json, if it comes from `workloads crash` and so has no run.
    crash: Json | None = None

    @staticmethod
    def of_crash(entry: Json, seconds: float) -> "Finding":
        """Gives it the words of a run's finding, so that one signature serves both."""
        symptom, _, fault, *_ = entry["signature"].split() + ["", ""]
        lost = "lost-write" if fault == "kill" else "lost-after-power-failure"
        anomaly = {"lost-write": lost, "does-not-open": "no-recovery"}.get(symptom, symptom)
        return Finding(seconds, Path(entry["folder"]), "crash", anomaly, fault, entry)

    @property
    def diagnosis(self) -> Json:
        return read_json(self.folder / "results.json").get("diagnosis") or {}

    @property
    def cause(self) -> str:
        if not self.crash:
            return str(self.diagnosis.get("cause", CANNOT_TELL))
        names = {CRASH_CAUSES.get(file["lost"], CANNOT_TELL) for file in self.crash["files"]}
        return names.pop() if len(names) == 1 and not self.crash["cause"].startswith("cannot") else CANNOT_TELL

    @property
    def story(self) -> str:
        """What became of the write that a read missed. Empty if the run followed none."""
        life = self.diagnosis.get("life")
        return (life["story"] or "no story") if life else ""

    @property
    def is_reduced(self) -> bool:
        return (self.folder / "reduced/reduced.json").exists()

    def contains(self, files: str, pattern: str) -> bool:
        return not pattern or any(re.search(pattern, it.read_text(errors="replace")) for it in self.folder.glob(files))

    def __str__(self) -> str:
        detail = self.crash["cause"] if self.crash else f"{self.workload}; faults: {self.faults or 'none'}"
        when = "at an unrecorded time" if self.seconds == inf else f"after {self.seconds:.0f} s"
        return f"{self.anomaly} {when}" + (f" ({detail})" if self.workload else "")


@dataclass(frozen=True)
class Signature:
    """Strings are regular expressions. A search never sees them."""

    workload: str = ""
    anomaly: str = ""
    faults: str = ""
    # For the run's results.json, its history, the log of any of its nodes, and the violations that the checker lists.
    results: str = ""
    history: str = ""
    log: str = ""
    cases: str = ""
    loses_commit_in_crash: bool = False
    # For an entry of crash.json. `early` says whether it is before the first acknowledgement.
    file: str = ""
    cause: str = ""
    effect: str = ""
    early: bool = False

    def matches(self, finding: Finding, checker: Path) -> bool:
        history, crash = finding.folder / "history.jsonl", finding.crash
        if self.file or self.cause or self.effect:
            return (
                crash is not None
                and any(re.search(self.file, file["path"]) for file in crash["files"])
                and all(re.search(getattr(self, it), crash[it]) for it in ("cause", "effect"))
                and crash["before_first_acknowledgement"] == self.early
            )
        return (
            all(re.search(getattr(self, it), getattr(finding, it)) for it in ("workload", "anomaly", "faults"))
            and finding.contains("results.json", self.results)
            and finding.contains(history.name, self.history)
            and finding.contains("store.log" if crash else "*/node.log", self.log)
            and (not self.cases or bool(re.search(self.cases, all_cases(checker, history))))
            and (not self.loses_commit_in_crash or loses_commit_in_crash(history))
        )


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

"""The benchmark's table, rows.toml."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .causes import Cause
from .histories import all_cases, loses_commit_in_crash
from .install import Build

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True)
class Subject:
    """All that a hunt is told: a version of a store, its system file and the number of nodes."""

    build: Build
    system: str
    nodes: int
    # The Java archives to use. Each must precede those that refer to it, since they name the machine's copy.
    jars: tuple[str, ...]
    # The values of `--known-bug`, for a control that has another bug than its row.
    known_bugs: tuple[str, ...] = ()

    @staticmethod
    def parse(fields: dict[str, Any]) -> "Subject":
        jars, known_bugs = (tuple(fields.get(key, ())) for key in ("jars", "known_bugs"))
        return Subject(Build.parse(fields["install"]), fields["system"], fields["nodes"], jars, known_bugs)

    def flags(self) -> list[str]:
        return ["--system", self.system, "--nodes", str(self.nodes)]

    @property
    def name(self) -> str:
        system = Path(self.system).name.replace(".toml", "").replace(":", "-")
        return f"{self.build.name}_{system}_{self.nodes}"


@dataclass(frozen=True)
class Finding:
    """A violation that a hunt found."""

    seconds: float
    workload: str
    anomaly: str
    faults: str
    folder: Path
    checker: Path
    # Set for a finding of the `crash` stage, which has no run.
    crash_cause: Cause | None = None

    @staticmethod
    def of_crash(finding: dict[str, Any], seconds: float, checker: Path) -> "Finding":
        """Gives a finding of `crash.json` the words of a run's, so that one signature serves both."""
        symptom, _, fault, *_ = finding["signature"].split()
        lost = "lost-write" if fault == "kill" else "lost-after-power-failure"
        anomaly = {"lost-write": lost, "does-not-open": "no-recovery"}.get(symptom, symptom)
        return Finding(seconds, "crash", anomaly, fault, Path(finding["folder"]), checker, Cause.of_crash(finding))

    @property
    def cause(self) -> Cause:
        return self.crash_cause or Cause.of_run(self.folder)

    @property
    def history(self) -> Path:
        return self.folder / "history.jsonl"

    def contains(self, files: str, pattern: str) -> bool:
        texts = (file.read_text(errors="replace") for file in self.folder.glob(files))
        return not pattern or any(re.search(pattern, text) for text in texts)


@dataclass(frozen=True)
class Signature:
    """What tells a finding of one bug from other findings; strings are regular expressions. A hunt never sees it."""

    workload: str = ""
    anomaly: str = ""
    faults: str = ""
    # For the run's results.json, and for the log of any of its nodes.
    results: str = ""
    log: str = ""
    # For the violations that the checker lists in the run's history.
    cases: str = ""
    loses_commit_in_crash: bool = False

    def matches(self, finding: Finding) -> bool:
        return (
            all(re.search(getattr(self, it), getattr(finding, it)) for it in ("workload", "anomaly", "faults"))
            and finding.contains("results.json", self.results)
            and finding.contains("store.log" if finding.crash_cause else "*/node.log", self.log)
            and (not self.cases or bool(re.search(self.cases, all_cases(finding.checker, finding.history))))
            and (not self.loses_commit_in_crash or loses_commit_in_crash(finding.history))
        )


@dataclass(frozen=True)
class Row:
    name: str
    report: str
    causes: tuple[str, ...]
    affected: Subject
    control: Subject | None
    signature: Signature
    # A miss of such a row does not fail the command.
    is_known_miss: bool
    # Nor does its control, if that has other bugs which a hunt finds.
    has_faulty_control: bool
    # The search must not be tuned on such a row.
    is_held_out: bool


def read_file() -> dict[str, Any]:
    return tomllib.loads((Path(__file__).parent / "rows.toml").read_text())


def read_table() -> tuple[dict[str, Row], dict[str, Subject]]:
    """The rows and the newest stores, by name."""
    table = read_file()
    rows = {
        name: Row(
            name,
            row["report"],
            tuple(row["causes"]),
            Subject.parse(row),
            Subject.parse(row | row["control"]) if "control" in row else None,
            Signature(**row["signature"]),
            row.get("known_miss", False),
            row.get("faulty_control", False),
            name in table["held_out"],
        )
        for name, row in table["row"].items()
    }
    return rows, {name: Subject.parse(store) for name, store in table["newest"].items()}

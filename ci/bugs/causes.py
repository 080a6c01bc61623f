"""Scores the causes that runs report against those that their bugs are known to have."""

import json
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

CANNOT_TELL = "cannot-tell"
# The time for the experiments on one finding.
REDUCE_BUDGET_S = 180
# The cause that a finding of `workloads crash` states, by what its files have lost. Lost metadata may be a name, a
# length or an attribute, so it gives none.
CRASH_CAUSES = {"data": "unsynced-data", "torn": "torn-write", "nothing": "bad-recovery"}


@dataclass(frozen=True)
class Cause:
    name: str
    # Whether the finding was reduced, because its first run did not tell the cause.
    is_reduced: bool = False

    @staticmethod
    def of_run(run: Path) -> "Cause":
        """Results without a cause, as of an older version, have not told it."""
        file = run / "results.json"
        diagnosis = json.loads(file.read_text()).get("diagnosis") if file.exists() else None
        return Cause(diagnosis["cause"] if diagnosis else CANNOT_TELL, (run / "reduced/reduced.json").exists())

    @staticmethod
    def of_crash(finding: dict[str, Any]) -> "Cause":
        names = {CRASH_CAUSES.get(file["lost"], CANNOT_TELL) for file in finding["files"]}
        return Cause(names.pop() if len(names) == 1 and not finding["cause"].startswith("cannot") else CANNOT_TELL)


def reduction(run: Path) -> list[str]:
    """The arguments of the command that looks for the cause of a run. Empty if it is stated or was looked for, or if
    no cause fits: experiments only choose among the candidates."""
    file = run / "results.json"
    is_due = file.exists() and Cause.of_run(run) == Cause(CANNOT_TELL)
    is_due = is_due and (json.loads(file.read_text()).get("diagnosis") or {}).get("candidates") != []
    return ["reduce", str(run), "--reduce-budget", f"{REDUCE_BUDGET_S}s"] if is_due else []


@dataclass(frozen=True)
class CauseScore:
    right: int
    # The names of the bugs whose cause was not told.
    undecided: tuple[str, ...]
    # Each wrong cause, with the name of its bug.
    wrong: tuple[str, ...]
    # How many of the right causes were stated only after a reduction.
    reduced: int

    @staticmethod
    def of(findings: Iterable[tuple[str, Cause, Collection[str]]]) -> "CauseScore":
        """Each finding is a bug's name, the reported cause and the expected ones."""
        right, undecided, wrong = [], [], []
        for bug, cause, expected in findings:
            if cause.name in expected:
                right.append(cause)
            elif cause.name == CANNOT_TELL:
                undecided.append(bug)
            else:
                wrong.append(f"{bug}: {cause.name}, not {' or '.join(expected) or CANNOT_TELL}")
        return CauseScore(len(right), tuple(undecided), tuple(wrong), sum(cause.is_reduced for cause in right))

    @property
    def total(self) -> int:
        return self.right + len(self.wrong) + len(self.undecided)

    @property
    def has_failed(self) -> bool:
        return bool(self.wrong)

    def __str__(self) -> str:
        right = f"{self.right} right" + (f" ({self.reduced} only after a reduction)" if self.reduced else "")
        counts = f"{right}, {len(self.wrong)} wrong, {len(self.undecided)} cannot tell"
        lines = [*self.wrong, *(f"{bug}: {CANNOT_TELL}" for bug in self.undecided)]
        return "\n".join([f"Causes of {self.total} findings: {counts}.", *(f"- {line}" for line in lines)])

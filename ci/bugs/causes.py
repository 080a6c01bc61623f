"""Scores the causes that runs report against those that their bugs are known to have."""

import json
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

CANNOT_TELL = "cannot-tell"
MOST_UNDECIDED = 0.2
# Fewer findings are reported, and do not fail a command.
FEWEST_FINDINGS = 10


def reported_cause(run: Path) -> str:
    """The cause in a run's results. Results without one, as of an older version, have not told it."""
    file = run / "results.json"
    diagnosis = json.loads(file.read_text()).get("diagnosis") if file.exists() else None
    return str(diagnosis["cause"]) if diagnosis else CANNOT_TELL


@dataclass(frozen=True)
class CauseScore:
    right: int
    undecided: int
    # Each wrong cause, with the name of its bug.
    wrong: tuple[str, ...]

    @staticmethod
    def of(findings: Iterable[tuple[str, str, Collection[str]]]) -> "CauseScore":
        """Each finding is a bug's name, the reported cause and the expected ones."""
        findings = list(findings)
        decided = [finding for finding in findings if finding[1] != CANNOT_TELL]
        wrong = tuple(f"{bug}: {got}, not {' or '.join(right)}" for bug, got, right in decided if got not in right)
        return CauseScore(len(decided) - len(wrong), len(findings) - len(decided), wrong)

    @property
    def total(self) -> int:
        return self.right + len(self.wrong) + self.undecided

    @property
    def has_failed(self) -> bool:
        return self.total >= FEWEST_FINDINGS and (bool(self.wrong) or self.undecided > MOST_UNDECIDED * self.total)

    def __str__(self) -> str:
        counts = f"{self.right} right, {len(self.wrong)} wrong, {self.undecided} cannot tell"
        return "\n".join([f"Causes of {self.total} findings: {counts}.", *(f"- {line}" for line in self.wrong)])

"""Scores how reliably and how soon hunts find bugs. Both ci/hunt-bugs and ci/real-bugs use it."""

from collections.abc import Collection
from dataclasses import dataclass
from math import inf
from statistics import median


@dataclass(frozen=True)
class Detection:
    """For each hunt, the seconds until it found the bug, or None if it missed."""

    times: tuple[float | None, ...]

    @property
    def hits(self) -> int:
        return len(self.times) - self.times.count(None)

    @property
    def is_found(self) -> bool:
        """Whether most hunts found it."""
        return 2 * self.hits > len(self.times)

    @property
    def median(self) -> float | None:
        """None if it was not found. A miss counts as slower than any finding."""
        return median(inf if time is None else time for time in self.times) if self.is_found else None


def summary(bugs: Collection[Detection]) -> str:
    """As in `found 2 of 3, in a median of 30 s`. A bug without hunts counts as a miss."""
    times = [time for bug in bugs if (time := bug.median) is not None]
    return f"found {len(times)} of {len(bugs)}" + (f", in a median of {median(times):.0f} s" if times else "")

"""Records when a hunt reports each finding of its crash states.

The hunt's own files have only the time of the first failing state. The user learns of the finding minutes later, once
its turn has been diagnosed, and perhaps repeated alone.
"""

import json
import re
import time
from math import inf
from pathlib import Path

from .findings import Json, read_json

FILE = "reported.json"
# The line that a hunt prints when it accepts a turn's result.
TURN_LINE = re.compile(rb"^  crash states: ", re.MULTILINE)


def crash_findings(hunt: Json) -> list[Json]:
    return [it for it in hunt.get("crash", {}).get("findings", ()) if not it["known"]]


def seconds_until_reported(folder: Path, finding: Json) -> float:
    """Infinite if the search in `folder` has not seen its hunt report the finding."""
    return float(read_json(folder / FILE).get("findings", {}).get(finding["folder"], inf))


class Stopwatch:
    """Times one process of the hunt in a search's folder. A resumed hunt continues from the earlier time."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        saved = read_json(folder / FILE)
        self.times: dict[str, float] = saved.get("findings", {})
        earlier = max(saved.get("seconds", 0), read_json(folder / "hunt/hunt.json").get("seconds", 0))
        self.started: float = time.monotonic() - earlier

    def poll(self) -> None:
        """The summary may already list a turn that the hunt will discard, so wait until it has printed every turn."""
        findings = self.untimed()
        if findings and self.has_printed_every_turn():
            self.save(findings)

    def stop(self, has_concluded: bool) -> None:
        """A hunt that ends by itself reports all its findings."""
        self.save(self.untimed() if has_concluded else [])

    def untimed(self) -> list[str]:
        findings = crash_findings(read_json(self.folder / "hunt/hunt.json"))
        return [it["folder"] for it in findings if it["folder"] not in self.times]

    def has_printed_every_turn(self) -> bool:
        turns = {file.resolve() for file in self.folder.glob("hunt/crash/*/*/crash.json")}
        return 0 < len(turns) <= len(TURN_LINE.findall((self.folder / "output.log").read_bytes()))

    def save(self, reported: list[str]) -> None:
        seconds = time.monotonic() - self.started
        self.times |= dict.fromkeys(reported, seconds)
        (self.folder / FILE).write_text(json.dumps({"seconds": seconds, "findings": self.times}))

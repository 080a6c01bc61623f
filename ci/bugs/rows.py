"""The table of expected findings, rows.toml, and the suites that are drawn from it."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from . import controls
from .findings import Json, Signature
from .install import Build

ROOT = Path(__file__).resolve().parents[2]
TABLE = tomllib.loads(Path(__file__).with_name("rows.toml").read_text())


@dataclass(frozen=True)
class Subject:
    """All that a search is told. Without a build it uses the machine's store, and without a system, kvnode."""

    build: Build | None
    system: str
    nodes: str
    bug: str
    # The Java archives to use. Each must precede those that refer to it, since they name the machine's copy.
    jars: tuple[str, ...]
    # The values of `--known-bug`, for a control that has another bug than its row.
    known_bugs: tuple[str, ...]
    # The values of `--except` and `--param`, to avoid another bug that no signature describes narrowly enough.
    excepted: tuple[str, ...]
    params: tuple[str, ...]
    # The flags of a single run, in which `{budget}` stands for the time budget.
    run: str

    @staticmethod
    def parse(fields: Json) -> "Subject":
        build = Build.parse(fields["install"]) if "install" in fields else None
        system, nodes, bug = (str(fields.get(key, "")) for key in ("system", "nodes", "bug"))
        jars, known_bugs, excepted, params = (
            tuple(fields.get(key, ())) for key in ("jars", "known_bugs", "except", "params")
        )
        return Subject(build, system, nodes, bug, jars, known_bugs, excepted, params, fields.get("run", ""))

    def flags(self) -> list[str]:
        values = {"--system": self.system, "--nodes": self.nodes, "--bug": self.bug}
        return [word for pair in values.items() if pair[1] for word in pair]

    @property
    def name(self) -> str:
        system = Path(self.system).name.replace(".toml", "").replace(":", "-")
        words = [self.build.name if self.build else self.bug, system, self.nodes, *re.findall(r" ([^-{]\S*)", self.run)]
        return "_".join(filter(None, words)) or "default"


class Row:
    """A bug that searches must find in `affected`, and not in `control`. A row without `affected` must be valid."""

    def __init__(self, name: str, fields: Json, has_bug: bool) -> None:
        self.name = name
        self.title = f"[{name}]({fields['report']})" if "report" in fields else name
        self.affected = Subject.parse(fields) if has_bug else None
        self.control = Subject.parse(fields | fields.get("control", {})) if "control" in fields or not has_bug else None
        # Without a bug, that of a true finding which is tolerated.
        self.signature = Signature(**fields.get("signature", {})) if has_bug or "signature" in fields else None
        self.causes: list[str] | None = fields.get("causes")
        # The control can show the row's signature too, for an unknown reason. So no finding counts, on either side.
        self.is_untraced: bool = fields.get("untraced", False)
        self.is_known_miss: bool = self.is_untraced or fields.get("known_miss", False)
        # The share of the searches that must find the bug. By default, most must.
        self.share: float | None = fields.get("share")
        self.anomalies: list[str] | None = fields.get("anomalies")
        self.is_held_out = name in TABLE["held_out"]


@dataclass(frozen=True)
class Suite:
    """A method of search, with its default seeds and budget, on rows that have a bug and rows that must be valid."""

    method: str
    seeds: int
    budget_s: int
    bugs: Json
    valid: Json
    # If its rows may each be missed: how many of them may be in all.
    most_misses: int | None = None

    def rows(self) -> dict[str, Row]:
        return {name: Row(name, fields, name in self.bugs) for name, fields in (self.bugs | self.valid).items()}


class Controls(Suite):
    """Which of its rows have a bug depends on the versions that are installed."""

    def rows(self) -> dict[str, Row]:
        rows = {name: controls.fields_of(name) for name in controls.TABLE["row"]}
        return {name: Row(name, fields, "signature" in fields) for name, fields in rows.items()}


def preset(bug: str) -> str:
    """The flags that suit a planted bug. A test of `workloads` keeps its page equal to `workloads list`."""
    page = (ROOT / f"docs/bugs/{bug}.md").read_text()
    return str(re.findall(rf"(?m)^    workloads run --bug {bug} (.*) --time-limit 60s$", page)[0])


PLANTED = {name: fields | {"bug": name} for name, fields in TABLE["planted"].items()}
RAFT_STORE = "workloads/tests/data/raft/system.toml"
RAFT = {name: fields | {"system": f"{RAFT_STORE}:{name}"} for name, fields in TABLE["raft"].items()}
RAFT_CONTROLS = {"stream": {"system": RAFT_STORE}} | {it: {"system": f"{RAFT_STORE}:{it}"} for it in ("rpc", "slow")}
NEWEST_CRASH = {
    name: fields | {"nodes": ""} | fields.get("crash", {})
    for name, fields in TABLE["newest"].items()
    if fields.get("crash") is not False
}
SCORED = {name: {"bug": name, "anomalies": TABLE["planted_anomalies"][name]} for name in PLANTED}
PRESETS = {name: {"run": f"{preset(name)} --time-limit {{budget}}"} for name in PLANTED}
WITH_PRESET = {name: fields | PRESETS[name] | {"share": 0.9} for name, fields in SCORED.items()}
WITH_DEFAULTS = {
    name: fields | {"system": PLANTED[name].get("system", ""), "share": 0.5, "known_miss": True}
    for name, fields in SCORED.items()
}
SUITES = {
    "published": Suite("hunt", 3, 300, TABLE["row"], {}),
    "planted": Suite("hunt", 3, 300, PLANTED, {}),
    "raft": Suite("hunt", 1, 300, RAFT, RAFT_CONTROLS),
    "clean": Suite("hunt", 1, 1800, {}, {"kvnode": {}}),
    "speed": Suite("soak", 3, 300, {name: fields | {"causes": None} for name, fields in PLANTED.items()}, {}),
    "crash": Suite("crash", 1, 60, TABLE["crash"], TABLE["crash_valid"]),
    "newest": Suite("hunt", 1, 1200, {}, TABLE["newest"]),
    "newest-crash": Suite("crash", 1, 600, {}, NEWEST_CRASH),
    "scorecard": Suite("run", 10, 60, WITH_PRESET, {}),
    "scorecard-default": Suite("run", 10, 60, WITH_DEFAULTS, {}, most_misses=7),
    "scorecard-clean": Suite("run", 10, 30, {}, {"default": {}} | PRESETS),
    "controls": Controls("run", 1, 120, {}, {}),
    "guest-planted": Suite("guest", 1, 3600, {name: {"bug": name, "known_miss": True} for name in PLANTED}, {}, 6),
    "guest-clean": Suite("guest", 10, 3600, {}, {"system": {}}),
    "guest-repeat": Suite("repeat", 1, 3600, {}, {"system": {}}),
}

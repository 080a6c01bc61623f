"""Runs `workloads hunt`, and reads its results."""

import json
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from .causes import REDUCE_BUDGET_S, reduction
from .install import InstallError, install
from .rows import ROOT, Finding, Row, Subject

# How long a hunt may outlast its budget. Its last run may wait three minutes for the store to recover.
OVERTIME_S = 600
# How long an interrupted hunt may take to stop its cluster.
STOP_S = 60


@dataclass(frozen=True)
class Settings:
    workloads: Path
    cache: Path
    out: Path
    budget_s: int
    # Another build of `workloads`, which hunts in the controls for comparison.
    baseline: Path | None = None

    @property
    def checker(self) -> Path:
        return self.workloads.with_name("checker")


@dataclass(frozen=True)
class Result:
    """The state of one hunt."""

    verdict: str = "not run"
    is_finished: bool = False
    version: str = ""
    runs: int = 0
    findings: tuple[Finding, ...] = ()
    budget_s: int = 0
    # The faults that took effect, by family.
    faults: dict[str, int] = field(default_factory=dict)
    # The scenarios by the result of their run; empty for a build that does not count them.
    scenarios: dict[str, int] = field(default_factory=dict)

    def first_of(self, row: Row) -> Finding | None:
        """The last run may outlast the budget. What it finds then does not count."""
        in_time = (finding for finding in self.findings if finding.seconds <= self.budget_s)
        return next((finding for finding in in_time if row.signature.matches(finding)), None)


def crash_findings(summary: dict[str, Any], checker: Path) -> tuple[Finding, ...]:
    """The new findings of a hunt's `crash` stage. Their time is the end of the stage, when the hunt reports them."""
    if "crash" not in summary:
        return ()
    stage = json.loads(Path(summary["crash"]["report"]).with_name("crash.json").read_text())
    return tuple(Finding.of_crash(it, stage["seconds"], checker) for it in stage["findings"] if not it["known"])


@dataclass(frozen=True)
class Hunt:
    subject: Subject
    seed: int
    side: Literal["affected", "control", "baseline", "newest"]
    # The hunt ends early when all of these are found.
    rows: tuple[Row, ...] = ()

    def folder(self, settings: Settings) -> Path:
        return settings.out / self.side / self.subject.name / f"seed-{self.seed}"

    def command(self, settings: Settings) -> list[str | Path]:
        flags = ["--seed", str(self.seed), "--budget", f"{settings.budget_s}s", "--no-reduce", "--keep-going"]
        if self.side == "control":
            flags += [f"--known-bug={bug}" for bug in self.subject.known_bugs]
        program = settings.baseline if settings.baseline and self.side == "baseline" else settings.workloads
        return [program, "hunt", *self.subject.flags(), *flags, "--out", self.folder(settings) / "hunt"]

    def result(self, settings: Settings) -> Result:
        folder = self.folder(settings)
        if (folder / "error.txt").exists():
            return Result("error", is_finished=True)
        if not (folder / "hunt/hunt.json").exists():
            return Result()
        summary = json.loads((folder / "hunt/hunt.json").read_text())
        checker = settings.checker
        findings = crash_findings(summary, checker) + tuple(
            Finding(it["seconds"], it["workload"], it["anomaly"], ",".join(it["faults"]), Path(it["folder"]), checker)
            for it in summary["findings"]
        )
        is_finished = summary["finished"] and summary["budget_s"] >= settings.budget_s
        version = (folder / "version.txt").read_text()
        counts = summary["faults"], summary.get("scenario_tally", {})
        return Result(summary["verdict"], is_finished, version, summary["runs"], findings, settings.budget_s, *counts)

    def has_found_all(self, settings: Settings) -> bool:
        result = self.result(settings)
        return bool(self.rows) and all(result.first_of(row) for row in self.rows)

    def log(self, outcome: str) -> None:
        print(f"{self.side} {self.subject.name}, seed {self.seed}: {outcome}", file=sys.stderr, flush=True)


def stop(process: "subprocess.Popen[bytes]") -> None:
    process.send_signal(signal.SIGTERM)
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()


def execute(
    hunt: Hunt, settings: Settings, command: list[str | Path], budget_s: int, is_over: Callable[[], bool]
) -> str | None:
    """Runs a command on the hunt's store until it exits or `is_over`. Returns an error message, if any."""
    folder = hunt.folder(settings)
    try:
        installed = install(hunt.subject.build, settings.cache)
    except InstallError as error:
        return str(error)
    (folder / "version.txt").write_text(installed.version)
    deadline = time.monotonic() + budget_s + OVERTIME_S
    with (
        open(folder / "output.log", "ab") as log,
        subprocess.Popen(
            command,
            cwd=ROOT,
            env=installed.environment(hunt.subject.jars),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        ) as process,
    ):
        try:
            while process.poll() is None:
                if is_over():
                    return None
                if time.monotonic() > deadline:
                    return f"`{command[1]}` still ran {OVERTIME_S} s after its budget; see {log.name}"
        finally:
            stop(process)
    if process.returncode in (0, 1, 2):
        return None
    last_lines = "\n".join((folder / "output.log").read_text(errors="replace").splitlines()[-5:])
    return f"`{command[1]}` exited with code {process.returncode}:\n{last_lines}"


def search(hunt: Hunt, settings: Settings, interrupted: threading.Event) -> None:
    """Runs or resumes the hunt."""
    folder = hunt.folder(settings)
    folder.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()

    def is_over() -> bool:
        return interrupted.wait(1) or hunt.has_found_all(settings)

    if error := execute(hunt, settings, hunt.command(settings), settings.budget_s, is_over):
        (folder / "error.txt").write_text(error)
    result = hunt.result(settings)
    findings = "".join(f"; {it.anomaly} in {it.workload} at {it.seconds:.0f} s" for it in result.findings)
    hunt.log(error or f"{result.verdict} after {time.monotonic() - started:.0f} s{findings}")


def explain(hunt: Hunt, settings: Settings, interrupted: threading.Event) -> None:
    """Reduces each scored finding whose run does not tell its cause, as a hunt without --no-reduce would."""
    for row in hunt.rows:
        finding = hunt.result(settings).first_of(row)
        if finding and (words := reduction(finding.folder)) and not interrupted.is_set():
            command: list[str | Path] = [settings.workloads, *words]
            error = execute(hunt, settings, command, REDUCE_BUDGET_S, lambda: interrupted.wait(1))
            hunt.log(error or f"{finding.cause.name} after a reduction of {row.name}")


def run_one(hunt: Hunt, settings: Settings, interrupted: threading.Event) -> None:
    (hunt.folder(settings) / "error.txt").unlink(missing_ok=True)
    if not (interrupted.is_set() or hunt.result(settings).is_finished or hunt.has_found_all(settings)):
        search(hunt, settings, interrupted)
    explain(hunt, settings, interrupted)


def run_all(hunts: list[Hunt], settings: Settings, jobs: int) -> None:
    """Runs the hunts that are not finished. One that fails does not stop the others."""
    interrupted = threading.Event()
    with ThreadPoolExecutor(jobs) as pool:
        try:
            list(pool.map(lambda hunt: run_one(hunt, settings, interrupted), hunts))
        finally:
            interrupted.set()

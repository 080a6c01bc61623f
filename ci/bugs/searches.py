"""Runs a hunt, a soak, `crash`, or single or simulated runs on one subject, and reads the result."""

import hashlib
import json
import re
import shutil
import subprocess
import sys
import threading
import time
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from .findings import CANNOT_TELL, Finding, read_json
from .install import InstallError, install
from .reported import Stopwatch, crash_findings, seconds_until_reported
from .rows import ROOT, Row, Subject

# How long a command may outlast its budget. Its last run may wait three minutes for the store to recover.
OVERTIME_S = 600
# How long an interrupted command may take to stop its cluster.
STOP_S = 60
# This file in a search's folder says that its hunt may have stopped at the first finding.
STOPS_EARLY = "stops-early"
# This one has the digest of the program, for each time that the search was started or resumed.
BUILDS = "builds.txt"
VERDICTS = {0: "valid", 1: "invalid", 2: "unknown"}
INTERRUPTED = threading.Event()


def digest(program: Path) -> str:
    return hashlib.sha256(program.read_bytes()).hexdigest()


@dataclass(frozen=True)
class Result:
    verdict: str = "not run"
    is_finished: bool = False
    findings: tuple[Finding, ...] = ()
    extent: str = "-"
    # Of a hunt: the faults that took effect by family, and the scenarios by the result of their run.
    faults: dict[str, int] = field(default_factory=dict)
    scenarios: dict[str, int] = field(default_factory=dict)


@dataclass(eq=False)
class Search:
    args: Namespace
    method: str
    # `affected`, `control` or `baseline`.
    side: str
    subject: Subject
    seed: int
    # The bugs that the subject has. A hunt ends early when all of these are found, unless it is also a control.
    rows: list[Row]
    flags: list[str]

    @property
    def folder(self) -> Path:
        """Results with other flags are not comparable. Only a hunt can continue with a larger budget."""
        budget = [] if self.method == "hunt" else [f"{self.method}-{self.args.budget}s"]
        name = re.sub(r"[^\w.-]+", "-", "_".join([self.subject.name, *budget, *self.flags]))
        return Path(self.args.out, self.side, *re.findall(".{1,200}", name), f"seed-{self.seed}")

    def result(self) -> Result:
        if done := read_json(self.folder / "done.json"):
            folder = self.folder / "latest" if self.method == "run" else self.folder
            finding = Finding(done["seconds"], folder, anomaly=done.get("anomaly") or "a violation")
            return Result(done["verdict"], True, (finding,) if done["verdict"] == "invalid" else ())
        if crash := read_json(self.folder / "latest/crash.json"):
            findings = [Finding.of_crash(it, it["seconds"]) for it in crash["findings"]]
            extent = f"{crash['states_checked']} states, {crash['states_left']} left"
            return Result(crash["verdict"], True, tuple(findings), extent)
        if not (hunt := read_json(self.folder / "hunt/hunt.json")):
            return Result()
        findings = [Finding.of_crash(it, seconds_until_reported(self.folder, it)) for it in crash_findings(hunt)]
        for it in hunt["findings"]:
            folder = Path(it["folder"] or self.folder)
            findings.append(Finding(it["seconds"], folder, it["workload"], it["anomaly"], ",".join(it["faults"])))
        has_stopped_early = hunt["verdict"] == "invalid" and (self.folder / STOPS_EARLY).exists()
        is_finished = hunt["finished"] and hunt["budget_s"] >= self.args.budget and not has_stopped_early
        counts = hunt["faults"], hunt.get("scenario_tally", {})
        return Result(hunt["verdict"], is_finished, tuple(findings), f"{hunt['runs']} runs", *counts)

    def matches(self, row: Row, finding: Finding) -> bool:
        return bool(row.signature and row.signature.matches(finding, self.args.workloads.with_name("checker")))

    def first_of(self, row: Row) -> Finding | None:
        """The last run of a campaign may outlast the budget. What it reports then does not count."""
        is_campaign = self.method not in ("crash", "run")
        in_time = (it for it in self.result().findings if it.seconds <= self.args.budget or not is_campaign)
        return next((it for it in in_time if self.matches(row, it)), None)

    def has_found_all(self) -> bool:
        return self.side == "affected" and bool(self.rows) and all(map(self.first_of, self.rows))

    def is_done(self) -> bool:
        return self.result().is_finished or self.has_found_all()

    def execute(self, *words: str, is_over: Callable[[], bool] = lambda: False) -> str:
        """Runs `workloads` on the subject's store until it exits or `is_over`. Returns its verdict."""
        env, cwd = None, ROOT if self.subject.system else None
        if self.subject.build:
            installed = install(self.subject.build, self.args.cache)
            (self.folder / "version.txt").write_text(installed.version)
            env = installed.environment(self.subject.jars)
        command = [self.args.baseline if self.side == "baseline" else self.args.workloads, *words]
        deadline = time.monotonic() + self.args.budget + OVERTIME_S
        stopwatch = Stopwatch(self.folder) if words[0] == "hunt" else None
        with open(self.folder / "output.log", "ab") as log:
            process = subprocess.Popen(command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            while process.poll() is None:
                if INTERRUPTED.wait(0.25):
                    raise KeyboardInterrupt
                if stopwatch:
                    stopwatch.poll()
                if is_over():
                    return "invalid"
                if time.monotonic() > deadline:
                    raise TimeoutError(f"`{words[0]}` still ran {OVERTIME_S} s after its budget; see {log.name}")
        finally:
            if stopwatch:
                stopwatch.stop(has_concluded=process.poll() in VERDICTS)
            process.terminate()
            try:
                process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                process.kill()
        if process.returncode not in VERDICTS:
            last_lines = "\n".join(Path(log.name).read_text(errors="replace").splitlines()[-5:])
            raise ChildProcessError(f"`{words[0]}` exited with code {process.returncode}:\n{last_lines}")
        return VERDICTS[process.returncode]

    def finish(self, verdict: str, seconds: float = 0, anomaly: str = "") -> None:
        (self.folder / "done.json").write_text(json.dumps({"verdict": verdict, "seconds": seconds, "anomaly": anomaly}))

    def run_once(self, flags: list[str]) -> None:
        """Hundreds of runs would fill the disk, so one in kvnode is deleted if it has the expected verdict."""
        flags += self.subject.run.format(budget=f"{self.args.budget}s").split()
        verdict = self.execute("run", *flags, "--discard-data", "--store", str(self.folder))
        results = read_json(self.folder / "latest/results.json")
        seconds = (results["violation"] or {}).get("at_s", results["conduct"]["load_end_ns"] / 1e9)
        self.finish(verdict, seconds, next((it["signature"].split()[0] for it in results["findings"]), ""))
        if self.args.suite == "controls":
            versions = results["versions"]
            (self.folder / "version.txt").write_text(versions.get("installed package") or versions["node program"])
        elif verdict == ("invalid" if self.subject.bug else "valid"):
            shutil.rmtree((self.folder / "latest").resolve())

    def simulate(self, flags: list[str]) -> None:
        """A run that finds a planted bug must repeat once, and one of the method `repeat` twice."""
        if bug := self.subject.bug:
            listed = subprocess.check_output([self.args.workloads, "list"], text=True)
            flags += re.findall(rf"(?m)^  {bug} +(--.*)$", listed)[0].split()

        def run() -> tuple[str, list[bytes]]:
            verdict = self.execute("run", "--simulate", *flags, "--store", str(self.folder))
            files = [self.folder / "latest/history.jsonl", *sorted(self.folder.glob("latest/*/node.log"))]
            return verdict, [file.read_bytes() for file in files]

        started, first = time.monotonic(), run()
        seconds = time.monotonic() - started
        repeats = 2 if self.method == "repeat" else int(bool(bug) and first[0] == "invalid")
        self.finish(first[0] if all(run() == first for _ in range(repeats)) else "not repeated", seconds)

    def search(self) -> None:
        # The seeds of a soak count up.
        flags = [*self.subject.flags(), *self.flags, "--seed", str(self.seed * (1000 if self.method == "soak" else 1))]
        if self.method in ("guest", "repeat"):
            return self.simulate(flags)
        flags += [f"--param={param}" for param in self.subject.params]
        if self.side == "control":
            flags += [f"--known-bug={bug}" for bug in self.subject.known_bugs]
            flags += [f"--except={name}" for name in self.subject.excepted]
        if self.method == "run":
            return self.run_once(flags)
        flags += ["--budget", f"{self.args.budget}s"]
        campaign = [self.method, *flags, "--no-reduce", "--out", str(self.folder / self.method)]
        if self.method == "crash":
            self.execute("crash", *flags, "--store", str(self.folder))
        elif self.method == "soak":
            verdict = self.execute(*campaign, "--runs", "1000", "--stop-on-first", "--fresh")
            self.finish(verdict, read_json(self.folder / "soak/soak.json")["tally"]["took_s"])
            shutil.rmtree(self.folder / "soak")
        else:
            self.hunt(campaign)

    def hunt(self, words: list[str]) -> None:
        """A hunt in a store with published bugs keeps going, unless its first finding is the only bug that it needs."""
        if not self.subject.build:
            self.execute(*words, is_over=self.has_found_all)
            return
        if self.side == "affected" and len(self.rows) == 1:
            (self.folder / STOPS_EARLY).touch()
            if self.execute(*words, is_over=self.has_found_all) != "invalid" or self.has_found_all():
                return
        self.execute(*words, "--keep-going", is_over=self.has_found_all)
        (self.folder / STOPS_EARLY).unlink(missing_ok=True)

    def run(self) -> None:
        """Runs or resumes it, and reduces each scored finding whose run has candidates for its cause."""
        self.folder.mkdir(parents=True, exist_ok=True)
        if self.result().verdict == "error":
            (self.folder / "done.json").unlink()
        try:
            if not self.is_done():
                with open(self.folder / BUILDS, "a") as builds:
                    print(digest(self.args.workloads), file=builds)
                self.search()
            scored = [row for row in self.rows if row.causes is not None and not self.args.no_reduce]
            for it in filter(None, map(self.first_of, scored)):
                if it.cause == CANNOT_TELL and it.diagnosis.get("candidates") and not it.is_reduced:
                    self.execute("reduce", str(it.folder), "--reduce-budget", "180s")
            outcome = "; ".join([self.result().verdict, *map(str, self.result().findings)])
        except (InstallError, OSError) as error:
            if not self.is_done():
                self.finish("error")
            outcome = str(error)
        print(f"{self.side} {self.subject.name}, seed {self.seed}: {outcome}", file=sys.stderr, flush=True)


def run_all(searches: list[Search], args: Namespace) -> None:
    """One that fails does not stop the others. Simulated runs test this build's kernel, so they never resume."""
    for search in searches:
        if args.fresh or search.method in ("guest", "repeat"):
            shutil.rmtree(search.folder, ignore_errors=True)
    with ThreadPoolExecutor(args.jobs) as pool:
        try:
            list(pool.map(Search.run, searches))
        except BaseException:
            INTERRUPTED.set()
            raise

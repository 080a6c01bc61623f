"""Runs `workloads crash` on the rows of crash/rows.toml, or on the newest stores, and scores its findings."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .hunts import Settings
from .install import Build, install
from .rows import ROOT, read_table
from .score import Score, table

Json = dict[str, Any]

# `crash` starts one node by default, and a JetStream cluster needs more.
NEWEST_FLAGS = {"nats": ("--nodes", "3")}
# `crash` needs `get` and `set`. The files that hunts use for these stores have only transactions.
NEWEST_SYSTEMS = {"postgres": "postgres", "mariadb": None, "galera": None}


@dataclass(frozen=True)
class Subject:
    """All that an exploration is told. Without a build, the machine's own store is used."""

    build: Build | None
    system: str
    jars: tuple[str, ...] = ()
    flags: tuple[str, ...] = ()
    # The signature of a true finding in a store that is otherwise valid. Only the scoring reads it.
    expected: Json | None = field(default=None, compare=False)

    @staticmethod
    def parse(fields: Json) -> "Subject":
        build = Build.parse(fields["install"]) if "install" in fields else None
        return Subject(build, fields["system"], expected=fields.get("expected"))

    def __str__(self) -> str:
        return " ".join(filter(None, [self.build.packages[0] if self.build else "", Path(self.system).name]))

    def results(self, settings: Settings, seed: int, is_fresh: bool) -> Json:
        """The contents of crash.json, from an earlier exploration with the same budget if there is one."""
        folder = settings.out / "crash" / re.sub(r"[^\w.]+", "-", f"{self} seed {seed} {settings.budget_s}s")
        file = folder / "latest/crash.json"
        if is_fresh or not file.exists():
            shutil.rmtree(folder, ignore_errors=True)
            env = install(self.build, settings.cache).environment(self.jars) if self.build else dict(os.environ)
            flags = ["--system", self.system, "--seed", str(seed), "--budget", f"{settings.budget_s}s"]
            command: list[str | Path] = [settings.workloads, "crash", *flags, *self.flags, "--store", folder]
            done = subprocess.run(command, cwd=ROOT, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True)
            print(f"{self}: exit code {done.returncode}\n{done.stderr}".strip(), file=sys.stderr, flush=True)
        return json.loads(file.read_text()) if file.exists() else {"verdict": "error", "findings": []}


def matches(signature: Json, finding: Json) -> bool:
    return (
        any(re.search(signature["file"], file["path"]) for file in finding["files"])
        and all(re.search(signature.get(key, ""), finding[key]) for key in ("cause", "effect"))
        and finding["before_first_acknowledgement"] == signature.get("early", False)
    )


def read_rows(newest: bool) -> tuple[dict[str, Json], dict[str, Subject]]:
    """The rows with a bug, and the subjects that should be valid, by name."""
    if newest:
        return {}, {
            name: Subject(store.build, system, store.jars, NEWEST_FLAGS.get(name, ()))
            for name, store in read_table()[1].items()
            if (system := NEWEST_SYSTEMS.get(name, store.system))
        }
    rows = tomllib.loads((Path(__file__).parent / "crash/rows.toml").read_text())
    return rows["row"], {name: Subject.parse(fields) for name, fields in rows["valid"].items()}


def score(rows: dict[str, Json], valid: dict[str, Subject], settings: Settings, seed: int, is_fresh: bool) -> Score:
    explored: dict[Subject, Json] = {}

    def results(subject: Subject) -> Json:
        if subject not in explored:
            explored[subject] = subject.results(settings, seed, is_fresh)
        return explored[subject]

    bugs, others, has_failed = [], [], False
    for name, row in rows.items():
        affected, control = Subject.parse(row), Subject.parse(row | row["control"])
        found, in_control = (
            [finding for finding in results(subject)["findings"] if matches(row["signature"], finding)]
            for subject in (affected, control)
        )
        has_failed |= not found or bool(in_control)
        title = f"[{name}]({row['report']})" if "report" in row else name
        time, cause = (f"{found[0]['seconds']:.0f} s", found[0]["cause"]) if found else ("missed", "-")
        bugs.append([title, str(affected), time, cause, f"{control}: {'has it too' if in_control else 'lacks it'}"])
    for name, subject in valid.items():
        result = results(subject)
        is_expected = [subject.expected and matches(subject.expected, finding) for finding in result["findings"]]
        has_failed |= not all(is_expected) if is_expected else result["verdict"] != "valid"
        causes = "; ".join(finding["cause"] for finding in result["findings"]) or "none"
        states = f"{result.get('states_checked', 0)}, {result.get('states_left', '-')} left"
        others.append([name, str(subject), result["verdict"], states, causes])
    text = [table(["bug", "affected", "found after", "cause", "control"], bugs)] if bugs else []
    text += [table(["store", "version", "verdict", "states checked", "findings"], others)] if others else []
    has_error = any(result["verdict"] == "error" for result in explored.values())
    return Score("\n\n".join(text), 255 if has_error else int(has_failed))

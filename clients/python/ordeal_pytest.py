"""The pytest fixture `ordeal`. Installing the package registers it."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import warnings
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Any, Literal

import pytest


class OrdealWarning(UserWarning):
    """A note on a valid run, such as a result that its rule never checked."""


def _warn(note: str) -> None:
    """Issues a note. It is an error only under a filter that names its class or text, and not under `-W error`."""
    try:
        warnings.warn(note, OrdealWarning, stacklevel=3)
    except OrdealWarning:
        for action, text, category, _, _ in warnings.filters:
            is_named = text.match(note) if text and text.pattern else category is OrdealWarning
            if action == "error" and is_named and issubclass(OrdealWarning, category):
                raise
        with warnings.catch_warnings():
            warnings.simplefilter("always", OrdealWarning)
            warnings.warn(note, OrdealWarning, stacklevel=3)


@dataclass(frozen=True)
class Ordeal:
    """Runs tests of a system, and keeps their folders below `store`."""

    store: Path

    def run(self, system: str | Path, flags: str = "", *, expect: Literal["valid", "invalid"] = "valid") -> Any:
        """Calls `workloads run` and returns its results.json. The test fails unless the verdict is `expect`."""
        __tracebackhide__ = True
        # Even if the virtual environment is not activated, `workloads` and a system file's `python3` come from it.
        path = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
        if not (program := shutil.which("workloads", path=path)):
            pytest.fail("`workloads` was not found. Install Ordeal's wheel, or add its programs to PATH.")
        self.store.mkdir(parents=True, exist_ok=True)
        store = tempfile.mkdtemp(prefix="ordeal-", dir=self.store)
        command = [program, "run", "--system", str(system), "--store", store, *shlex.split(flags)]
        done = subprocess.run(command, env={**os.environ, "PATH": path}, capture_output=True, errors="replace")
        print(done.stderr + done.stdout)
        folder = Path(store, "latest").resolve()
        verdict = {0: "valid", 1: "invalid", 2: "unknown"}.get(done.returncode)
        if not verdict or not (folder / "results.json").exists():
            pytest.fail(f"The run has no verdict (exit code {done.returncode}):\n{done.stderr}")
        results = json.loads((folder / "results.json").read_bytes())
        if verdict != expect:
            pytest.fail(f"The run is {verdict}, not {expect}.\n{results['sentence']}\nReport: {folder / 'report.html'}")
        if verdict == "valid":
            for note in [*results.get("notes", []), *re.findall(r"(?m)^warning: (.*)", done.stderr)]:
                _warn(note)
        return results


@pytest.fixture
def ordeal(tmp_path: Path) -> Ordeal:
    """Runs Ordeal. Results go to $ORDEAL_STORE, or else to the test's temporary folder."""
    return Ordeal(Path(os.environ.get("ORDEAL_STORE") or tmp_path))


class _Alias:
    """This plugin under its other name, `ordeal`.

    Another project has a plugin of that name, and pytest loads only the first that it finds. So this loads both.
    """

    def pytest_addoption(self, pluginmanager: pytest.PytestPluginManager) -> None:
        plugins: dict[str, object] = {__name__: sys.modules[__name__]}
        for distribution in metadata.distributions():
            for entry in distribution.entry_points:
                if (entry.group, entry.name) == ("pytest11", "ordeal"):
                    plugins[f"ordeal:{entry.value}"] = entry.load()
        for name, plugin in plugins.items():
            if plugin is not self and not pluginmanager.is_registered(plugin):
                pluginmanager.register(plugin, name)


_ALIAS = _Alias()

"""The installed plugin loads under both of its names, and beside another project's plugin named `ordeal`."""

import os
import subprocess
import sys
from pathlib import Path

import pytest


def assert_passes(folder: Path, fixtures: str, flags: str, *, autoload: bool = True, before: str = "pass") -> None:
    (folder / "test_it.py").write_text(f"def test_it({fixtures}): assert ordeal.store")
    command = [sys.executable, "-c", f"import sys, pytest; {before}; sys.exit(pytest.main())", "-Werror"]
    env = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "" if autoload else "1"}
    done = subprocess.run([*command, *flags.split()], cwd=folder, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("autoload", [False, True])
@pytest.mark.parametrize("flags", ["-p ordeal", "-p ordeal_pytest", "-p ordeal -p ordeal_pytest"])
def test_either_name_loads_the_fixture(tmp_path: Path, flags: str, autoload: bool) -> None:
    assert_passes(tmp_path, "ordeal", flags, autoload=autoload)


@pytest.mark.parametrize("place", ["0", "len(sys.path)"])
def test_other_plugin_loads_whichever_is_found_first(tmp_path: Path, place: str) -> None:
    record = tmp_path / "site" / "ordeal-1.dist-info"
    record.mkdir(parents=True)
    (record / "METADATA").write_text("Name: ordeal\nVersion: 1\n")
    (record / "entry_points.txt").write_text("[pytest11]\nordeal = ordeal\n")
    (record.parent / "ordeal.py").write_text(
        "import pytest\ndef pytest_addoption(parser): parser.addoption('--theirs')\n@pytest.fixture\ndef theirs(): pass"
    )
    before = f"sys.path.insert({place}, 'site')"
    assert_passes(tmp_path, "ordeal, theirs", "--theirs=1", before=before)
    assert_passes(tmp_path, "ordeal", "-p no:ordeal", before=before)

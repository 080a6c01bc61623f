"""The installed wheel and its pytest fixture, as ci/package/clients installs them."""

import re
import subprocess
import sysconfig
from importlib import resources
from pathlib import Path

import pytest

SCRIPTS = Path(sysconfig.get_path("scripts"))
FLAGS = "--nemesis none --time-limit 2s --rate 80 --arrivals burst:8 --concurrency 8 --seed 1"
# Stands in for `workloads run --system FILE --store DIR`, and leaves a valid run with a note.
STUB = """#!/bin/sh
mkdir "$5/latest" && echo '{"notes": ["a job lags"]}' >"$5/latest/results.json"
"""


@pytest.fixture(autouse=True)
def booking(tmp_path, monkeypatch):
    """The template's files, on a machine with neither Rust nor an activated environment."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
    subprocess.run([SCRIPTS / "workloads", "init", "model", "booking"], check=True)


def test_wheel_has_programs_and_typed_helpers():
    for program in ["checker", "nemesis", "kvnode", "ordeal-drivers"]:
        subprocess.run([SCRIPTS / program, "--help"], check=True)
    for helper in ["ordeal_client", "ordeal_workload", "ordeal_pytest"]:
        assert (resources.files(helper) / "py.typed").is_file()


def test_valid_run_passes_and_warns_of_its_notes(ordeal):
    rule = Path("booking/booking.py")
    rule.write_text(rule.read_text().replace("op.expect(guests,", "op.expect(op.result,"))
    with pytest.warns(UserWarning, match="`guests` never mattered"):
        assert ordeal.run("booking/system.toml", FLAGS)["valid"] is True


@pytest.mark.parametrize(
    ("filters", "code"),
    [("-W error", 0), ("-W error::UserWarning", 0), ("-W error -W error::ordeal_pytest.OrdealWarning", 1)],
)
def test_note_fails_a_test_only_if_a_filter_names_it(filters, code):
    Path("workloads").write_text(STUB)
    Path("workloads").chmod(0o755)
    Path("test_it.py").write_text(
        "def test_it(ordeal, monkeypatch):\n"
        "    monkeypatch.setattr('shutil.which', lambda *_, **__: './workloads')\n"
        "    ordeal.run('any')"
    )
    done = subprocess.run([SCRIPTS / "pytest", "--basetemp=tmp", *filters.split()], capture_output=True, text=True)
    assert done.returncode == code and "OrdealWarning: a job lags" in done.stdout, done.stdout


def test_race_fails_a_users_test_with_verdict_and_report():
    Path("test_it.py").write_text(f"def test_seats(ordeal):\n    ordeal.run('booking/system.toml:race', '{FLAGS}')")
    done = subprocess.run([SCRIPTS / "pytest", "--basetemp=tmp"], capture_output=True, text=True)
    found = re.search(r"The run is invalid, not valid.\n.*show-.*\nE +Report: (.*)", done.stdout)
    assert done.returncode == 1 and found and Path(found[1]).is_file(), done.stdout


def test_unknown_run_fails(ordeal):
    system = Path("booking/system.toml")
    system.write_text(system.read_text().replace('"200", value = "/booked"', '"201", value = "/booked"'))
    with pytest.raises(pytest.fail.Exception, match="The run is unknown, not valid"):
        ordeal.run(system, "--nemesis none --time-limit 1s --rate 20 --concurrency 2 --recovery 1s --seed 1")


def test_error_is_not_an_expected_violation(ordeal):
    with pytest.raises(pytest.fail.Exception, match=r"(?s)no verdict \(exit code 254\).*missing.toml"):
        ordeal.run("missing.toml", expect="invalid")

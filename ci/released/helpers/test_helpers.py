"""Programs that were written for the released helpers work with today's. ci/package/clients builds them."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

PYTHON = [sys.executable, str(Path(__file__).with_name("claim.py"))]
each_language = pytest.mark.parametrize("program", [PYTHON, ["claim-go"], ["claim-rust"]], ids=["python", "go", "rust"])


def check(folder, program, *results):
    """Checks a history of two claims and a get, with these results."""
    events = [
        {"process": 0, "type": kind, "f": f, "key": "k", "value": value}
        for f, result in zip(["claim", "claim", "get"], results, strict=True)
        for kind, value in [("invoke", None), ("ok", result)]
    ]
    lines = [{"ordeal": 1, "model": "program"}, *({"index": n, "time": n, **it} for n, it in enumerate(events))]
    (folder / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    command = ["checker", "check", folder, "--program", shlex.join(program)]
    done = subprocess.run(command, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def exchange(program, *requests):
    lines = "".join(json.dumps({"id": n, **request}) + "\n" for n, request in enumerate(requests))
    done = subprocess.run(program, input=lines, stdout=subprocess.PIPE, text=True, check=True)
    return [json.loads(line) for line in done.stdout.splitlines()]


@each_language
@pytest.mark.parametrize(
    ("results", "expected", "message"),
    [((True, False, 0), 0, ""), ((True, True, 0), 1, "was taken"), ((True, False, "garbage"), 1, "garbage was read")],
)
def test_rule_keeps_its_verdict(tmp_path, program, results, expected, message):
    code, output = check(tmp_path, program, *results)
    assert code == expected and message in output, output


def test_python_rule_accepts_numbers_for_booleans(tmp_path):
    code, output = check(tmp_path, PYTHON, 1, 0, 0)
    assert code == 0, output


@each_language
def test_generator_keeps_its_operations(program):
    requests = {"f": "generate", "seed": "1", "from": 0, "count": 2}, {"f": "final", "keys": ["a"]}
    _greeting, load, last = exchange(program, *requests)
    calls = [(op["f"], op["key"], op["value"]) for op in load["operations"] + last["operations"]]
    assert calls == [("claim", "k", 0), ("claim", "k", 1), ("get", "a", None)]


@each_language
def test_client_keeps_its_responses(program):
    requests = ({"f": f, "key": "k", "value": [1, 2]} for f in ["get", "set", "cas", "claim"])
    get, write, cas, _ = responses = exchange([*program, "client"], *requests)
    assert [response["type"] for response in responses] == ["ok", "ok", "fail", "info"]
    assert (get["value"], write["rev"], cas["error"]) == ("k", 7, "mismatch")

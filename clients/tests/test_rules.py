"""Mistakes in a Python rule, and correct rules that resemble them, as `checker check` reports them."""

import json
import os
import runpy
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
VALID, INVALID, ERROR = 0, 1, 254
HISTORY = [("put", [1, {"2": 3}], 1), ("read", None, [1, {"2": 3}]), ("drop", None, None), ("read", None, None)]
INVARIANTS = "def invariants(self, history):\n "


def model(put="return op.value", read="op.expect(state); return state", drop="return None"):
    body = f"if op.f == 'put':\n  {put}\n elif op.f == 'read':\n  {read}\n else:\n  {drop}"
    return f"def step(self, state, op):\n {body}\n"


RULES = {
    "tuple and integer key": (model(read="op.expect(state and (1, {2: 3})); return state"), VALID, ""),
    "set": (model(put="op.expect({1}, 'no')"), ERROR, "set is not JSON"),
    "assert in step": (model(read="assert op.result == 7"), INVALID, "`assert op.result == 7` failed"),
    "assert in invariants": (INVARIANTS + "assert not history, 'oversold'", INVALID, "oversold"),
    "assert that holds": (INVARIANTS + "assert history", VALID, ""),
    "generator returns": (INVARIANTS + "yield from (); return [('oversold', history)]", INVALID, "oversold"),
    "invariants without return": (INVARIANTS + "found = [('x', history)]", ERROR, "`invariants` returned None"),
    "message alone": (INVARIANTS + "yield 'oversold'", ERROR, "a violation is a pair"),
    "bare return": (model(put="new = []; new.append(1); return"), ERROR, "discards the result of line 6"),
    "write without return": (model(put="state = op.value"), ERROR, "discards the result of line 6"),
    "read without return": (model(read="op.expect(state)"), ERROR, "add `return state`"),
    "misnamed invariants": ("def invariant(self, history): return []", ERROR, "rename it to `invariants`"),
    "misnamed final": (model() + "def finals(self, keys): return []", VALID, "rename it to `final`"),
    "released: unused invariant": (model() + "def invariant(self): pass", VALID, "warning: the method `invariant`"),
    "released: finals and final": (model() + "def finals(self): pass\ndef final(self, keys): return []", VALID, ""),
    "released: global updated last": (model(drop="SEEN.append(1)"), VALID, ""),
    "released: implicit None": (model(drop="op.expect(None)"), VALID, ""),
    "released: branch not taken": (model(drop="if op.value:\n   state += [1]"), VALID, ""),
    "released: similar helper": (model(drop="self.invariant()") + "def invariant(self): pass", VALID, ""),
    "released: True for 1": (model(put="op.expect(True); return op.value"), VALID, "a boolean with a number"),
    "False for 1": (model(put="op.expect(False); return op.value"), INVALID, "expected false"),
    "nested true": (model(read="op.expect(state and [True, {'2': 3}]); return state"), VALID, "warning: the rule"),
    "released: 1.0 for 1": (model(put="op.expect(1.0); return op.value"), VALID, ""),
    "released: Decimal": (model(put="import decimal; op.expect(decimal.Decimal(2), 'not 2')"), INVALID, "not 2"),
}


@pytest.mark.parametrize(("methods", "code", "message"), RULES.values(), ids=list(RULES))
def test_rule_gets_its_verdict_or_error(tmp_path, methods, code, message):
    body = f"\nfunctions, reads = ['put', 'read', 'drop'], ['read']\n{methods}".replace("\n", "\n ")
    source = f"from ordeal_workload import *; SEEN = []\nclass Rule(Workload):{body}\nserve(Rule())"
    (tmp_path / "rule.py").write_text(source)
    events = [
        {"process": 0, "type": kind, "f": f, "key": "k", "value": value}
        for f, *values in HISTORY
        for kind, value in zip(["invoke", "ok"], values, strict=True)
    ]
    lines = [{"ordeal": 1, "model": "program"}, *({"index": n, "time": n, **it} for n, it in enumerate(events))]
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    command = [Path(sysconfig.get_path("scripts"), "checker"), "check", ".", "--program", f"'{sys.executable}' rule.py"]
    env = {**os.environ, "PYTHONPATH": str(ROOT / "clients/python")}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == code and message in done.stdout + done.stderr, done.stdout + done.stderr


TEMPLATES = [ROOT / "clients/python/booking.py", ROOT / "docs/tutorial/notes.py"]
TEMPLATES += sorted(ROOT.glob("workloads/templates/**/*.py"))


@pytest.mark.parametrize("template", TEMPLATES, ids=lambda path: path.name)
def test_template_imports_without_serving(template, monkeypatch):
    monkeypatch.setattr(sys, "argv", [""])
    for helper in ["ordeal_client", "ordeal_workload"]:
        monkeypatch.setattr(f"{helper}.serve", lambda _: pytest.fail("it serves"))
    runpy.run_path(str(template))

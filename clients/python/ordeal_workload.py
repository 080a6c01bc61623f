"""Runs a Python object as an Ordeal workload program. The protocol is in docs/reference/own-workloads.md.

Subclass `Workload`, list its `functions`, override the methods that you need, and call `serve`. States, values and
results are JSON values.

Ordeal puts this file on PYTHONPATH. It needs only the standard library, and may be copied.
"""

from __future__ import annotations

import ast
import difflib
import inspect
import itertools
import json
import os
import re
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, Optional

Message = dict[str, Any]

Call = tuple[str, Optional[str], Any]  # noqa: UP045
"""An operation to perform: its function, key and value."""


class Reject(Exception):
    """The operation's result is impossible in this state. The message says why, such as "the show was full"."""


class AnyOf:
    """The result of a step that may lead to any of several states."""

    def __init__(self, *states: Any) -> None:
        self.states = list(states)


@dataclass(frozen=True)
class Op:
    """An operation as a model sees it."""

    f: str
    value: Any
    type: str
    """`ok`, or `info` if the result is unknown. Only `mismatch` and `invariants` see `fail`."""
    result: Any = None

    @property
    def ok(self) -> bool:
        return self.type == "ok"

    def expect(self, result: Any, reason: str = "") -> None:
        """Rejects the step if the operation returned another JSON value. An indeterminate operation passes."""
        if not self.ok:
            return
        expected = result if self.result == result else _as_json(result)
        if self.result != expected:
            raise Reject(reason or f"expected {json.dumps(result)}")
        if _booleans_differ(self.result, expected):
            wrong = f"expected {json.dumps(result, default=str)}, and in JSON a boolean is not a number"
            raise Reject(f"{reason} ({wrong})" if reason else wrong)


@dataclass(frozen=True)
class Recorded(Op):
    """An operation as an invariant sees it."""

    id: int = 0
    process: int = 0
    key: Any = None
    error: str | None = None
    node: str | None = None
    final: bool = False
    """Whether it is one of the final operations."""
    invoked: int = 0
    """The position of its invocation among all events."""
    completed: int | None = None
    """The position of its completion; None if it is indeterminate, and so may take effect at any later time."""
    invoked_at: int = 0
    """In nanoseconds."""
    completed_at: int | None = None

    def before(self, other: Recorded) -> bool:
        """Whether this operation completed before the other was invoked."""
        return self.completed is not None and self.completed < other.invoked


class Workload:
    """A generator with a model, invariants or both. Every method must depend only on its arguments."""

    functions: Sequence[str] = ()
    """The functions of all operations."""

    reads: Sequence[str] = ()
    """Those that never change the state. Listing them makes the search faster."""

    def generate(self, random: Random) -> Iterable[Call]:
        """The operations to perform, usually without end. Take all randomness from `random`."""
        raise NotImplementedError

    def final(self, keys: list[str]) -> Iterable[Call]:
        """The operations for after the faults are healed, given the keys that were used."""
        raise NotImplementedError

    def init(self) -> Any:
        """The state of each key before its first operation."""
        return None

    def step(self, state: Any, op: Op) -> Any:
        """The state after `op`, or `AnyOf` several. `Reject` or a failed `assert` makes its result impossible.

        If `op` is not ok, assume that it took effect and had any result. The checker also tries leaving it out.
        """
        raise NotImplementedError

    def mismatch(self, state: Any, op: Op) -> None:
        """Raises `Reject` if `op` cannot have failed with a mismatch. Its result is the value found, if reported."""
        raise NotImplementedError

    def describe(self, state: Any) -> str:
        """A state in words, such as "2 seats are taken"."""
        raise NotImplementedError

    def invariants(self, history: list[Recorded]) -> Iterable[tuple[str, Iterable[Recorded]]] | None:
        """For each violation, a message and the operations involved. A failed `assert` is also a violation."""
        raise NotImplementedError


_OFFERS = {
    "generate": "generate",
    "final": "final",
    "step": "model",
    "mismatch": "mismatch",
    "describe": "describe",
    "invariants": "invariants",
}


class _Server:
    def __init__(self, workload: Workload) -> None:
        self.workload = workload
        self.calls: Iterator[Call] = iter(())
        self.defined = [name for name in _OFFERS if _overrides(workload, name)]
        self.misnamed = dict(_misnamed(workload))
        code = getattr(inspect.unwrap(workload.step), "__code__", None)
        variables = [name for name in (*code.co_varnames[1:], *code.co_cellvars) if name != "_"] if code else []
        self.lost_updates = set(_lost_updates(_body(workload.step), "|".join(variables), last=True))
        for intended, name in self.misnamed.items():
            if "ORDEAL_WARNED" not in os.environ:
                print(f"warning: {_renaming(intended, name)}", file=sys.stderr)

    def is_needed(self, method: str, f: str) -> bool:
        """Whether the request `f` shows that the rule cannot work without a method."""
        if method == "final":
            return f == "generate" and _needs_final(self.workload)
        return method in self.stand_ins and (method != "generate" or f == "generate")

    @property
    def stand_ins(self) -> list[str]:
        """The misnamed methods that are offered anyway, so that a request can report them."""
        checks = "step" in self.defined or "invariants" in self.defined
        return [name for name in self.misnamed if name == "generate" or name in ("step", "invariants") and not checks]

    def greeting(self) -> Message:
        workload = self.workload
        offers = [offer for name, offer in _OFFERS.items() if name in self.defined or name in self.stand_ins]
        return {"ordeal": 1, "offers": offers, "functions": list(workload.functions), "reads": list(workload.reads)}

    def respond(self, request: Message) -> Message:
        f, workload = request["f"], self.workload
        for intended, name in self.misnamed.items():
            if self.is_needed(intended, f):
                raise NameError(_renaming(intended, name))
        if f == "step":
            return self.step(request["state"], Op(**_known(Op, request["operation"])))
        if f == "init":
            return {"state": workload.init()}
        if f == "describe":
            return {"text": workload.describe(request["state"])}
        if f == "generate":
            if request["from"] == 0:
                self.calls = _items("generate", workload.generate(Random(int(request["seed"]))))
            return _operations(itertools.islice(self.calls, request["count"]))
        if f == "final":
            return _operations(_items("final", workload.final(request["keys"])))
        if f == "invariants":
            history = [Recorded(**_known(Recorded, op)) for op in request["operations"]]
            return {"violations": list(self.violations(history))}
        raise ValueError(f"unknown request {f!r}")

    def step(self, state: Any, op: Op) -> Message:
        try:
            if op.type == "fail":
                self.workload.mismatch(state, op)
                return {"states": [state]}
            after = self.traced_step(state, op) if self.lost_updates else self.workload.step(state, op)
        except Reject as reject:
            return {"states": [], "reason": str(reject) or None}
        except AssertionError as error:
            return {"states": [], "reason": _assertion(error)}
        if after is None and state is not None and op.f in self.workload.reads:
            raise TypeError(f"`step` returned None for the read `{op.f}`; add `return state`, or raise `Reject`")
        return {"states": after.states if isinstance(after, AnyOf) else [after]}

    def traced_step(self, state: Any, op: Op) -> Any:
        """None is a valid state, so only the lines that ran can show that a `return` was forgotten."""
        lines, code = set(), inspect.unwrap(self.workload.step).__code__

        def trace(frame: Any, *_: Any) -> Any:
            if frame.f_code is not code:
                return None
            lines.add(frame.f_lineno)
            return trace

        previous = sys.gettrace()
        sys.settrace(trace)
        try:
            after = self.workload.step(state, op)
        finally:
            sys.settrace(previous)
        if after is None and (lost := lines & self.lost_updates):
            raise TypeError(f"`step` discards the result of line {min(lost)}; `return` the next state, even None")
        return after

    def violations(self, history: list[Recorded]) -> Iterator[Message]:
        try:
            found = self.workload.invariants(history)
            nodes = (node for statement in _body(self.workload.invariants) for node in ast.walk(statement))
            if found is None and __debug__ and any(isinstance(node, ast.Assert) for node in nodes):
                return
            for violation in _items("invariants", found):
                if isinstance(violation, str):
                    raise TypeError(f"a violation is a pair of a message and operations, not {violation!r}")
                text, ops = violation
                yield {"message": text, "operations": [op.id for op in ops]}
        except AssertionError as error:
            yield {"message": _assertion(error), "operations": []}


def _as_json(value: Any) -> Any:
    try:
        return json.loads(json.dumps(value))
    except TypeError:
        # These never equal a JSON value. Other types, such as Decimal, can.
        if isinstance(value, (set, frozenset, bytes)):
            raise
        return value


def _booleans_differ(one: Any, other: Any) -> bool:
    """Whether one of two equal values has a boolean where the other has a number."""
    if isinstance(one, list) and isinstance(other, list):
        return any(map(_booleans_differ, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return any(_booleans_differ(value, other.get(key)) for key, value in one.items())
    numbers = (int, float)
    return isinstance(one, numbers) and isinstance(other, numbers) and isinstance(one, bool) != isinstance(other, bool)


def _assertion(error: AssertionError) -> str:
    return str(error) or f"`{traceback.extract_tb(error.__traceback__)[-1].line or 'assert'}` failed"


def _items(method: str, items: Any) -> Iterator[Any]:
    """What a method yields or returns. A plain loop would drop the list that a generator returns."""
    if items is None:
        raise TypeError(f"`{method}` returned None; `yield` its results or `return` a list, even an empty one")
    returned = yield from items
    if isinstance(returned, Iterable):
        yield from returned


def _overrides(workload: Workload, name: str) -> bool:
    return getattr(type(workload), name) is not getattr(Workload, name)


def _misnamed(workload: Workload) -> Iterator[tuple[str, str]]:
    """The intended and actual name of each unused method that is spelled almost like a missing one."""
    missing = [name for name in ("init", *_OFFERS) if not _overrides(workload, name)]
    for name, _ in inspect.getmembers(type(workload), inspect.isfunction):
        similar = difflib.get_close_matches(name.lower(), missing, n=1, cutoff=0.8)
        if similar and not (name.startswith("_") or hasattr(Workload, name) or name in workload.functions):
            modules = {sys.modules.get(base.__module__) for base in type(workload).__mro__ if base is not Workload}
            source = "".join(map(_source, modules))
            if f"def {name}(" in source and not re.search(rf"""[."']{name}\b""", source):
                yield similar[0], name


def _renaming(intended: str, name: str) -> str:
    return f"the method `{name}` is never called; rename it to `{intended}`, or else to `_{name}`"


def _needs_final(workload: Workload) -> bool:
    """Whether its invariants select the final operations."""
    nodes = (node for statement in _body(workload.invariants) for node in ast.walk(statement))
    return any(isinstance(node, ast.Attribute) and node.attr == "final" for node in nodes)


def _source(module: Any) -> str:
    try:
        return inspect.getsource(module)
    except (OSError, TypeError):
        return ""


def _body(method: Callable[..., Any]) -> list[ast.stmt]:
    """The statements of a method, or none if its source is unavailable."""
    code = getattr(inspect.unwrap(method), "__code__", None)
    for node in ast.walk(ast.parse(_source(inspect.getmodule(method)))):
        if code and isinstance(node, ast.FunctionDef):
            if min((it.lineno for it in node.decorator_list), default=node.lineno) == code.co_firstlineno:
                return node.body
    return []


def _lost_updates(body: list[ast.stmt], variables: str, last: bool) -> Iterator[int]:
    """The lines that compute a state just before a bare `return`, or before the end of `body` if that is `last`."""
    change = r"(\[.*\])?( [-+|]?= (?!None$)| [-+|] |\.(append|extend|insert|update)\()"
    update = rf"(?!self\b)({variables}){change}|sorted\(|[\[{{]"
    for statement, following in itertools.zip_longest(body, body[1:]):
        exits = last if following is None else isinstance(following, ast.Return) and following.value is None
        if isinstance(statement, ast.If):
            # A trace cannot tell a branch from a condition on the same line.
            for branch in (statement.body, statement.orelse):
                yield from set(_lost_updates(branch, variables, exits)) - {statement.test.end_lineno}
        elif exits and re.match(update, ast.unparse(statement)):
            yield statement.lineno
        for case in getattr(statement, "cases", ()):
            yield from set(_lost_updates(case.body, variables, exits)) - {case.pattern.end_lineno}


def _known(kind: type[Op], fields: Message) -> Message:
    return {name: value for name, value in fields.items() if name in kind.__dataclass_fields__}


def _operations(calls: Iterable[Call]) -> Message:
    return {"operations": [{"f": f, "key": key, "value": value} for f, key, value in calls]}


def serve(workload: Workload) -> None:
    """Responds to requests until standard input is closed. Meanwhile, whatever is printed goes to standard error."""
    responses = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    sys.stdout.flush()
    sys.stdout = sys.stderr
    server = _Server(workload)
    encode = json.JSONEncoder(allow_nan=False, separators=(",", ":")).encode
    print(encode(server.greeting()), file=responses, flush=True)
    for line in sys.stdin.buffer:
        request = json.loads(line)
        try:
            response = encode({"id": request["id"], **server.respond(request)})
        except Exception as error:
            traceback.print_exc()
            response = encode({"id": request["id"], "error": f"{type(error).__name__}: {error}"})
        responses.write(response + "\n")
        responses.flush()

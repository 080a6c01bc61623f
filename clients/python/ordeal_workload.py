"""Runs a Python object as an Ordeal workload program. The protocol is in docs/own-workloads.md.

Subclass `Workload`, list its `functions`, override the methods that you need, and call `serve`. States, values and
results are JSON values.

Ordeal puts this file on PYTHONPATH. It needs only the standard library, and may be copied.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
import traceback
from collections.abc import Iterable, Iterator, Sequence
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
        """Rejects the step if the operation returned something else. An indeterminate operation passes."""
        if self.ok and self.result != result:
            raise Reject(reason or f"expected {json.dumps(result)}")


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
        """The state after `op`, or `AnyOf` several. Raises `Reject` if its result is impossible.

        If `op` is not ok, assume that it took effect and had any result. The checker also tries leaving it out.
        """
        raise NotImplementedError

    def mismatch(self, state: Any, op: Op) -> None:
        """Raises `Reject` if `op` cannot have failed with a mismatch. Its result is the value found, if reported."""
        raise NotImplementedError

    def describe(self, state: Any) -> str:
        """A state in words, such as "2 seats are taken"."""
        raise NotImplementedError

    def invariants(self, history: list[Recorded]) -> Iterable[tuple[str, Iterable[Recorded]]]:
        """For each violation, a message and the operations involved."""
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

    def greeting(self) -> Message:
        workload = self.workload
        offers = [
            offer for name, offer in _OFFERS.items() if getattr(type(workload), name) is not getattr(Workload, name)
        ]
        return {"ordeal": 1, "offers": offers, "functions": list(workload.functions), "reads": list(workload.reads)}

    def respond(self, request: Message) -> Message:
        f, workload = request["f"], self.workload
        if f == "step":
            return self.step(request["state"], Op(**_known(Op, request["operation"])))
        if f == "init":
            return {"state": workload.init()}
        if f == "describe":
            return {"text": workload.describe(request["state"])}
        if f == "generate":
            if request["from"] == 0:
                self.calls = iter(workload.generate(Random(int(request["seed"]))))
            return _operations(itertools.islice(self.calls, request["count"]))
        if f == "final":
            return _operations(workload.final(request["keys"]))
        if f == "invariants":
            found = workload.invariants([Recorded(**_known(Recorded, op)) for op in request["operations"]])
            return {"violations": [{"message": text, "operations": [op.id for op in ops]} for text, ops in found]}
        raise ValueError(f"unknown request {f!r}")

    def step(self, state: Any, op: Op) -> Message:
        try:
            if op.type == "fail":
                self.workload.mismatch(state, op)
                return {"states": [state]}
            after = self.workload.step(state, op)
        except Reject as reject:
            return {"states": [], "reason": str(reject) or None}
        return {"states": after.states if isinstance(after, AnyOf) else [after]}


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

"""Uses the Python helpers as 96365427 released them. Only the first claim of a key wins."""

import sys
from collections.abc import Iterable
from itertools import count
from random import Random
from typing import Any

import ordeal_client
from ordeal_client import Client, Elsewhere, Fail, Mismatch, Unconfirmed, Value
from ordeal_workload import AnyOf, Call, Op, Recorded, Reject, Workload, serve


class Claims(Workload):
    functions, reads = ["claim", "get"], ["get"]

    def generate(self, random: Random) -> Iterable[Call]:
        return (("claim", "k", n) for n in count())

    def final(self, keys: list[str]) -> Iterable[Call]:
        return [("get", key, None) for key in keys]

    def init(self) -> Any:
        return False

    def step(self, state: Any, op: Op) -> Any:
        if op.f == "get":
            return AnyOf(state)
        op.expect(not state, self.describe(state))
        return True

    def mismatch(self, state: Any, op: Op) -> None:
        if not state:
            raise Reject(self.describe(state))

    def describe(self, state: Any) -> str:
        return "the key was taken" if state else "the key was free"

    def invariants(self, history: list[Recorded]) -> Iterable[tuple[str, Iterable[Recorded]]]:
        for op in history:
            if op.ok and op.result == "garbage" and history[0].before(op):
                fields = op.id, op.process, op.key, op.value, op.type, op.error, op.node, op.final
                yield f"garbage was read {fields, op.invoked, op.completed, op.invoked_at, op.completed_at}", [op]


class Store(Client):
    def get(self, key: str) -> Value:
        return f"{key}{self.run_id}{self.request or ''}"

    def set(self, key: str, value: Value) -> int:
        return 7

    def cas(self, key: str, old: Value, new: Value) -> None:
        raise Mismatch(current=None)

    def claim(self, key: str, value: Value) -> None:
        raise {"moved": Elsewhere(), "sent": Unconfirmed(), "full": Fail("full")}.get(key, TimeoutError())


if sys.argv[1:]:
    ordeal_client.serve(Store())
else:
    serve(Claims())

"""The rules of server.py: rules.py jobs|each-job|noisy|counter|blind."""

import sys
from collections.abc import Iterator
from itertools import count
from random import Random

from ordeal_workload import Call, Recorded, Workload, serve

Violations = Iterator[tuple[str, list[Recorded]]]


class Jobs(Workload):
    functions, reads = ["submit", "finished"], ["finished"]

    def generate(self, random: Random) -> Iterator[Call]:
        return (("submit", "queue", job) for job in count())

    def final(self, keys: list[str]) -> list[Call]:
        return [("finished", key, None) for key in keys]

    def invariants(self, history: list[Recorded]) -> Violations:
        submit = "Submit" if sys.argv[1] == "blind" else "submit"
        for read in (op for op in history if op.final and op.ok):
            if lost := [op for op in history if op.f == submit and op.ok and op.value not in read.result]:
                yield f"job {lost[0].value} never ran", [lost[0], read]
            if sys.argv[1] == "noisy":
                yield "the queue is noisy", [read]


class EachJob(Workload):
    functions, reads = ["submit", "is_finished"], ["is_finished"]

    def generate(self, random: Random) -> Iterator[Call]:
        return (("submit", str(job), job) for job in count())

    def final(self, keys: list[str]) -> list[Call]:
        return [("is_finished", key, int(key)) for key in keys]

    def invariants(self, history: list[Recorded]) -> Violations:
        accepted = {op.value: op for op in history if op.f == "submit" and op.ok}
        for read in history:
            if read.final and read.ok and not read.result and read.value in accepted:
                yield f"job {read.value} never ran", [accepted[read.value], read]


class Counter(Workload):
    functions = ["increment"]

    def generate(self, random: Random) -> Iterator[Call]:
        return (("increment", "counter", None) for _ in count())

    def invariants(self, history: list[Recorded]) -> Violations:
        first: dict[int, Recorded] = {}
        for op in history:
            if op.ok and first.setdefault(op.result, op) is not op:
                yield f"two clients counted to {op.result}", [first[op.result], op]


serve({"counter": Counter, "each-job": EachJob}.get(sys.argv[1], Jobs)())

"""Without faults, each reminder is sent once."""

from collections.abc import Iterable, Sequence
from itertools import count
from random import Random

from ordeal_workload import Call, Recorded, Workload, serve


class Reminders(Workload):
    functions = ("schedule", "sent")
    reads = ("sent",)

    def generate(self, random: Random) -> Iterable[Call]:
        return (("schedule", "all", f"reminder-{number}") for number in count())

    def final(self, keys: list[str]) -> Iterable[Call]:
        return [("sent", "all", None)]

    def invariants(self, history: Sequence[Recorded]) -> Iterable[tuple[str, list[Recorded]]]:
        for read in (op for op in history if op.final and op.ok):
            for op in history:
                if op.f == "schedule" and op.ok and (times := read.result.count(op.value)) != 1:
                    yield f"{op.value} was sent {times} times", [op, read]


serve(Reminders())

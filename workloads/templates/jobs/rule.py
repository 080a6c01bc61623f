"""Every accepted job runs at least once. `submit` adds a job, and `finished` lists those that have run."""
from collections.abc import Iterator
from itertools import count
from random import Random

from ordeal_workload import Call, Op, Workload, serve


class Jobs(Workload):
    functions, reads = ["submit", "finished"], ["finished"]

    def generate(self, random: Random) -> Iterator[Call]:
        return (("submit", "queue", f"job-{n}") for n in count())

    def final(self, keys: list[str]) -> list[Call]:
        return [("finished", key, None) for key in keys]

    def invariants(self, history: list[Op]) -> Iterator[tuple[str, list[Op]]]:
        for read in (op for op in history if op.final and op.ok):
            done = set(read.result or [])
            lost = [op for op in history if op.f == "submit" and op.ok and op.value not in done]
            if lost:
                yield f"{len(lost)} of the accepted jobs never ran", [*lost[:3], read]


if __name__ == "__main__":
    serve(Jobs())

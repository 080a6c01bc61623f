"""No two invoices have the same number."""
from collections.abc import Iterator
from itertools import count
from random import Random

from ordeal_workload import Call, Recorded, Workload, serve


class Invoices(Workload):
    functions, reads = ["order", "numbers"], ["numbers"]

    def generate(self, random: Random) -> Iterator[Call]:
        return (("order", "shop", n) for n in count())

    def final(self, keys: list[str]) -> list[Call]:
        return [("numbers", key, None) for key in keys]

    def invariants(self, history: list[Recorded]) -> Iterator[tuple[str, list[Recorded]]]:
        for read in (op for op in history if op.final and op.ok and op.result):
            if len(set(read.result)) < len(read.result):
                yield "two invoices have the same number", [read]


if __name__ == "__main__":
    serve(Invoices())

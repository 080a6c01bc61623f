"""A workload whose keys hold the last value that was set."""

from itertools import count

from ordeal_workload import Workload, serve


class Cells(Workload):
    functions, reads = ["set", "get"], ["get"]

    def generate(self, random):
        for n in count():
            yield "set", f"cell-{n % 5}", f"{n}:" + "x" * random.choice([10, 5000])

    def final(self, keys):
        return [("get", key, None) for key in keys]

    def step(self, state, op):
        if op.f == "set":
            return op.value
        op.expect(state, "the cell held another value")
        return state


serve(Cells())

"""No account is charged more than its payments. The argument "crash" makes the generator fail after a while."""

import sys
from itertools import count

from ordeal_workload import Workload, serve


class Payments(Workload):
    functions, reads = ["pay", "total"], ["total"]

    def generate(self, random):
        for number in count():
            if sys.argv[1] == "crash" and number > 1000:
                raise RuntimeError("out of ideas")
            yield "pay", f"account-{random.randrange(3)}", {"id": number, "amount": 5}

    def final(self, keys):
        return [("total", key, None) for key in keys]

    def invariants(self, history):
        for total in (op for op in history if op.final and op.ok):
            due = sum(op.value["amount"] for op in history if (op.f, op.key) == ("pay", total.key))
            if total.result > due:
                yield f"{total.key} was charged {total.result} for payments of {due}", [total]


serve(Payments())

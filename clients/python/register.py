"""A compare-and-set register for each key, as a workload program."""

from typing import Any

from ordeal_workload import Op, Reject, Workload, serve


class Register(Workload):
    functions, reads = ["get", "set", "cas"], ["get"]

    def step(self, state: Any, op: Op) -> Any:
        if op.f == "get":
            op.expect(state, self.describe(state))
            return state
        if op.f == "set":
            return op.value
        expected, new = op.value
        if state != expected:
            raise Reject(self.describe(state))
        return new

    def mismatch(self, state: Any, op: Op) -> None:
        if state == op.value[0] or op.result not in (None, state):
            raise Reject(self.describe(state))

    def describe(self, state: Any) -> str:
        return f"the value was {state}"


if __name__ == "__main__":
    serve(Register())

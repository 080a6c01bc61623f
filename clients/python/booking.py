"""A show has at most 3 seats. `book` returns whether the guest got one, and `guests` lists who did."""
from collections.abc import Iterator
from itertools import count
from random import Random

from ordeal_workload import Call, Op, Workload, serve


class Booking(Workload):
    functions, reads = ["book", "guests"], ["guests"]

    def generate(self, random: Random) -> Iterator[Call]:
        for n in count():
            show = f"show-{n // 8}"
            yield ("book", show, f"guest-{n}") if random.random() < 0.8 else ("guests", show, None)

    def final(self, keys: list[str]) -> list[Call]:
        return [("guests", show, None) for show in keys]

    def step(self, state: "list[str] | None", op: Op) -> "list[str] | None":
        guests = state or []
        if op.f == "guests":
            op.expect(guests, f"the show's guests were {guests}")
            return state
        op.expect(len(guests) < 3, f"{len(guests)} of the show's 3 seats were taken")
        return sorted([*guests, op.value]) if len(guests) < 3 else state


if __name__ == "__main__":
    serve(Booking())

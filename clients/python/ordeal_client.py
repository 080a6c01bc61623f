"""Runs a Python object as an Ordeal client program. The protocol is in docs/clients.md.

Subclass `Client`, override the operations that the system file lists, and call `serve`. A method that returns makes its
operation ok. Raise `Fail` only if the operation certainly had no effect; any other exception makes it indeterminate.

A run puts this file on PYTHONPATH. It needs only the standard library, and may be copied.
"""

from __future__ import annotations

import json
import os
import sys
import traceback
from typing import Any, Union

Value = Union[int, str, None]  # noqa: UP007
"""What a key holds; None if it is missing."""

Message = dict[str, Any]


class Fail(Exception):
    """The operation had no effect, and never will."""


class Elsewhere(Fail):
    """The operation had no effect because this node is not the leader. Needs `leader_only = true` in [client]."""


class Mismatch(Fail):
    """A compare found another value, `current` if it is known. This counts as a read, so it must not be stale."""

    def __init__(self, current: Value = None) -> None:
        super().__init__("mismatch")
        self.current = current


class Unconfirmed(Exception):
    """The broker has the `ack`, but its protocol confirms none. It is indeterminate, and counts as served."""


class Client:
    """One client of one node. Connect lazily: it must start while the node is down.

    A write may return its revision. Revisions are checked, and the `watch` workload requires them.
    """

    request: str | None = None
    """With `idempotent = true` in [client], the id that all attempts of the current write share."""

    run_id: str = ""
    """The id of the run, for the names of the tables or streams that `setup` creates."""

    def ready(self) -> bool:
        """Whether the node can serve. An exception means that it cannot."""
        raise Fail("the client does not implement `ready`")

    def setup(self, nodes: int) -> None:
        """Creates tables and the like. Repeated until it returns, so it must be idempotent."""
        raise Fail("the client does not implement `setup`")

    def leader(self) -> bool | str:
        """Whether this node is the leader, or the leader's name or address."""
        raise Fail("the client does not implement `leader`")

    def replica(self) -> tuple[int, Any]:
        """This node's position in the log, and its state or a digest of its state at that position."""
        raise Fail("the client does not implement `replica`")

    def get(self, key: str) -> Value:
        raise Fail("the client does not implement `get`")

    def set(self, key: str, value: Value) -> int | None:
        raise Fail("the client does not implement `set`")

    def cas(self, key: str, old: Value, new: Value) -> int | None:
        """Writes `new` if the key holds `old` (None: if it is missing), and otherwise raises `Mismatch`."""
        raise Fail("the client does not implement `cas`")

    def delete(self, key: str) -> int | None:
        raise Fail("the client does not implement `delete`")

    def append(self, key: str, suffix: str) -> int | None:
        """Appends to the key's string, which is empty if the key is missing."""
        raise Fail("the client does not implement `append`")

    def txn(self, compare: list[Message], then: list[Message]) -> list[Value]:
        """Atomically checks `compare`, or raises `Mismatch`, and performs `then`. Returns one value for each step."""
        raise Fail("the client does not implement `txn`")

    def watch(self, prefix: str, after: int) -> list[tuple[int, str, Value]] | None:
        """The (revision, key, value) changes after a revision, within about 0.5 s; None if they were compacted."""
        raise Fail("the client does not implement `watch`")

    def other(self, request: Message) -> Any:
        """Any other request, such as an interactive transaction. Returns the response's value.

        By default it calls the subclass's method of that name, with `_` for `-`, as `method(key, value)`.
        """
        name = request["f"].replace("-", "_")
        method = getattr(self, name, None)
        if name.startswith("_") or hasattr(Client, name) or not callable(method):
            raise Fail(f"the client does not implement `{request['f']}`")
        return method(request.get("key"), request.get("value"))


def _perform(client: Client, request: Message) -> Message:
    f, key, value = request["f"], request.get("key", ""), request.get("value")
    client.request, client.run_id = request.get("request"), request.get("run", "")
    if f == "get":
        return {"value": client.get(key)}
    if f == "set":
        return _written(client.set(key, value))
    if f == "cas":
        return _written(client.cas(key, *request["value"]))
    if f == "append":
        return _written(client.append(key, request["value"]))
    if f == "delete":
        return _written(client.delete(key))
    if f == "txn" and isinstance(value, dict):
        return {"value": client.txn(value["compare"], value["then"])}
    if f == "watch":
        return {"value": client.watch(request["value"]["prefix"], request["value"]["from"])}
    if f == "leader":
        return {"value": client.leader()}
    if f == "replica":
        position, state = client.replica()
        return {"rev": position, "value": state}
    if f == "setup":
        client.setup(request["value"])
        return {}
    if f == "ready":
        if not client.ready():
            raise Fail("the client's `ready` returned false")
        return {}
    return {"value": client.other(request)}


def _written(revision: object) -> Message:
    # `return store.cas(...)` with a boolean result is an easy mistake, and ok would be a wrong observation.
    if revision is not None and type(revision) is not int:
        raise TypeError(f"a write returns its revision or None, not {revision!r}; a failed cas raises Mismatch")
    return {} if revision is None else {"rev": revision}


def _respond(client: Client, request: Message, logged: set[type]) -> Message:
    try:
        return {"type": "ok", **_perform(client, request)}
    except Mismatch as mismatch:
        return {"type": "fail", "error": "mismatch", "current": mismatch.current}
    except Elsewhere:
        return {"type": "fail", "error": "elsewhere"}
    except Unconfirmed:
        return {"type": "info", "error": "unconfirmed"}
    except Fail as error:
        return {"type": "fail", "error": str(error)}
    except Exception as error:
        # Faults cause thousands of these, so each type gets one traceback.
        if type(error) not in logged:
            logged.add(type(error))
            traceback.print_exc()
        return {"type": "info", "error": f"{type(error).__name__}: {error}"}


def serve(client: Client) -> None:
    """Responds to requests until standard input is closed. Meanwhile, whatever is printed goes to standard error."""
    responses = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    sys.stdout.flush()
    sys.stdout = sys.stderr
    logged: set[type] = set()
    for line in sys.stdin:
        request = json.loads(line)
        response = {"id": request["id"], **_respond(client, request, logged)}
        responses.write(json.dumps(response, default=bytes.decode) + "\n")
        responses.flush()

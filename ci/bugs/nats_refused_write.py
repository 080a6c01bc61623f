"""Shows that NATS stores a conditional write which it has refused. Needs `nats-server` 2.11 or newer on PATH.

Three servers are routed through proxies. The proxies stall one kind of connection of the stream's leader: the routes of
the system account, which carry Raft. Exits with 1 if a refused write is stored, and with 0 otherwise.
"""

import base64
import json
import socket
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

HOST = "127.0.0.1"
NAMES = ("n1", "n2", "n3")
# The servers whose Raft traffic is stalled.
stalled: set[str] = set()


def background(function: Callable[..., None], *args: object) -> None:
    threading.Thread(target=function, args=args, daemon=True).start()


def forward(source: socket.socket, sink: socket.socket, handshake: bytearray) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            if data.startswith((b"INFO", b"CONNECT")) and handshake.count(b"INFO") < 2:
                handshake += data
            while b'"route_account"' in handshake and any(f'"{name}"'.encode() in handshake for name in set(stalled)):
                time.sleep(0.05)
            sink.sendall(data)
        sink.shutdown(socket.SHUT_RDWR)


def proxy(listener: socket.socket, port: int) -> None:
    while True:
        near, _ = listener.accept()
        try:
            far = socket.create_connection((HOST, port))
        except OSError:
            near.close()
            continue
        handshake = bytearray()
        background(forward, near, far, handshake)
        background(forward, far, near, handshake)


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


def start_cluster(cleanup: ExitStack) -> dict[str, int]:
    """Returns the client port of each server."""
    listeners = {name: socket.create_server((HOST, 0)) for name in NAMES}
    proxies = {name: f"{HOST}:{it.getsockname()[1]}" for name, it in listeners.items()}
    ports = {}
    for name in NAMES:
        ports[name], route_port = free_port(), free_port()
        background(proxy, listeners[name], route_port)
        command = ["nats-server", "--name", name, "--addr", HOST, "--port", str(ports[name])]
        command += ["--jetstream", "--store_dir", cleanup.enter_context(tempfile.TemporaryDirectory())]
        command += ["--cluster_name", "c", "--cluster", f"nats://{HOST}:{route_port}"]
        command += ["--cluster_advertise", proxies[name]]
        command += ["--routes", ",".join(f"nats://{proxies[it]}" for it in NAMES if it != name)]
        server = cleanup.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        cleanup.callback(server.kill)
    return ports


def request(port: int, subject: str, body: str = "", header: str = "") -> list[Any]:
    """Returns every reply, until there has been none for 0.3 s. A client library returns only the first."""
    inbox, head = f"_INBOX.{uuid.uuid4().hex}", f"NATS/1.0\r\n{header or 'Unused: 0'}\r\n\r\n"
    replies = []
    with suppress(OSError), socket.create_connection((HOST, port), timeout=0.3) as server:
        server.sendall(f'CONNECT {{"verbose":false,"headers":true}}\r\nSUB {inbox} 1\r\n'.encode())
        server.sendall(f"HPUB {subject} {inbox} {len(head)} {len(head + body)}\r\n{head}{body}\r\n".encode())
        for line in server.makefile():
            if line.startswith("{"):
                replies.append(json.loads(line))
    return replies


def await_leader(port: int, other_than: str = "") -> str:
    config = json.dumps({"name": "S", "subjects": ["key.*"], "num_replicas": 3})
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        if not other_than:
            request(port, "$JS.API.STREAM.CREATE.S", config)
        for reply in request(port, "$JS.API.STREAM.INFO.S"):
            if (leader := reply.get("cluster", {}).get("leader")) and leader != other_than:
                return str(leader)
        time.sleep(0.1)
    raise TimeoutError("the stream elected no leader")


def is_refused_write_stored(ports: dict[str, int]) -> bool:
    old = await_leader(ports["n1"])
    stalled.add(old)
    print(f"stalled the Raft traffic of the leader, {old}")
    print("a write to key.a stays in flight:", request(ports[old], "key.a", "first"))
    new = await_leader(next(ports[it] for it in NAMES if it != old), other_than=old)
    print(f"{new} is the new leader")
    replies = request(ports[old], "key.a", "second", "Nats-Expected-Last-Subject-Sequence: 0")
    print("the replies to one conditional write:", *replies, sep="\n  ")
    reads = request(ports[new], "$JS.API.STREAM.MSG.GET.S", '{"last_by_subj":"key.a"}')
    stored = [base64.b64decode(it["message"]["data"]).decode() for it in reads if "message" in it]
    print("stored:", stored)
    return bool(replies) and "error" in replies[0] and "second" in stored


if __name__ == "__main__":
    with ExitStack() as stack:
        sys.exit(is_refused_write_stored(start_cluster(stack)))

"""Shows that NATS corrupts a compressed stream when it restarts after a kill. Needs `nats-server` 2.15 on PATH.

    nats_compressed_tail.py [COMPRESSION [SYNC_INTERVAL]]       (default: s2 always)

Three servers are stopped cleanly, which takes a snapshot, and then killed after further writes. The bug is a race, so
this is repeated. Exits with 1 if a server cannot decompress its stream, and with 0 otherwise.
"""

import json
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

HOST = "127.0.0.1"
NAMES = ("n1", "n2", "n3")
ROUNDS = 10


def configure(folder: Path, sync_interval: str) -> int:
    """Writes each server's configuration, and returns a client port."""
    with ExitStack() as stack:
        ports = [int(stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1]) for _ in NAMES * 2]
    routes = [f"nats://{HOST}:{port}" for port in ports[3:]]
    for name, port, route_port in zip(NAMES, ports[:3], ports[3:], strict=True):
        config = {
            "server_name": name,
            "listen": f"{HOST}:{port}",
            "log_file": str(folder / f"{name}.log"),
            "jetstream": {"store_dir": str(folder / name), "sync_interval": sync_interval},
            "cluster": {"name": "c", "listen": f"{HOST}:{route_port}", "routes": routes},
        }
        (folder / f"{name}.conf").write_text(json.dumps(config, indent=2))
    return ports[0]


@contextmanager
def cluster(folder: Path, ending: signal.Signals) -> Iterator[None]:
    with ExitStack() as stack:
        for name in NAMES:
            server = stack.enter_context(subprocess.Popen(["nats-server", "--config", folder / f"{name}.conf"]))
            stack.callback(server.send_signal, ending)
        yield


def request(port: int, subject: str, body: str) -> None:
    """Repeats the request until it succeeds."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        with suppress(OSError), socket.create_connection((HOST, port), timeout=1) as server:
            server.sendall(f"CONNECT {{}}\r\nSUB reply 1\r\nPUB {subject} reply {len(body)}\r\n{body}\r\n".encode())
            reply = next((line for line in server.makefile() if line.startswith("{")), None)
            if reply and "error" not in json.loads(reply):
                return
        time.sleep(0.1)
    raise TimeoutError(f"no request to {subject} succeeded for 30 s")


def corruption_reports(folder: Path) -> dict[str, str]:
    """The first such line in each server's log."""
    logs = {name: (folder / f"{name}.log").read_text().splitlines() for name in NAMES}
    return {name: line for name in NAMES for line in reversed(logs[name]) if "s2: " in line}


def is_stream_corrupted(folder: Path, compression: str = "s2", sync_interval: str = "always") -> bool:
    port = configure(folder, sync_interval)
    stream = {"name": "S", "subjects": ["key.*"], "num_replicas": 3, "compression": compression}
    with cluster(folder, signal.SIGTERM):
        request(port, "$JS.API.STREAM.CREATE.S", json.dumps(stream))
        request(port, "key.first", "value")
    for kills in range(ROUNDS):
        try:
            with cluster(folder, signal.SIGKILL):
                for key in range(20):
                    request(port, f"key.{key}", "value")
        except TimeoutError as error:
            if not corruption_reports(folder):
                raise
            print(error)
        if reports := corruption_reports(folder):
            print(f"after {kills} kills:", *(f"{name}: {line}" for name, line in reports.items()), sep="\n  ")
            return True
    print("no server reported a corrupt block")
    return False


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(is_stream_corrupted(Path(temporary), *sys.argv[1:]))

#!/usr/bin/env python3
"""Shows, without Ordeal, that replicas of a stream keep different messages after its settings have changed.

It starts three `nats-server` processes on loopback, and exits with 1 if they differ. It changes a limit, or with the
argument `retention` the retention policy.
"""

import argparse
import json
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from typing import Any

CHANGES = {"limit": ("max_msgs_per_subject", 1, -1), "retention": ("retention", "interest", "limits")}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def request(subject: str, value: object) -> Any:
    body = json.dumps(value)
    for _ in range(30):
        try:
            with socket.create_connection(("127.0.0.1", ports[0][0]), timeout=3) as server:
                server.sendall(f"CONNECT {{}}\r\nSUB me 1\r\nPUB {subject} me {len(body)}\r\n{body}\r\n".encode())
                response = json.loads(next(line for line in server.makefile() if line.startswith("{")))
            if "error" not in response:
                return response
        except OSError:
            pass
        time.sleep(1)
    raise TimeoutError(subject)


def stored(port: int, name: str) -> tuple[int, int]:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/jsz?streams=true") as response:
        streams = json.load(response)["account_details"][0]["stream_detail"]
    return next((it["state"]["messages"], it["state"]["last_seq"]) for it in streams if it["name"] == name)


def differs(name: str) -> bool:
    setting, old, new = CHANGES[arguments.change]
    config = {"name": name, "num_replicas": 3, setting: old}
    request(f"$JS.API.STREAM.CREATE.{name}", config)
    # A slow follower finds the messages and the update waiting in two separate logs.
    servers[2].send_signal(signal.SIGSTOP)
    for number in range(20):
        request(name, number)
        if number == 10:
            request(f"$JS.API.STREAM.UPDATE.{name}", {**config, setting: new})
    servers[2].send_signal(signal.SIGCONT)
    time.sleep(15)
    states = [stored(monitor, name) for *_, monitor in ports]
    print("messages and last sequence number of each server:", states)
    return len(set(states)) > 1 and len({last for _, last in states}) == 1


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("change", nargs="?", choices=CHANGES, default="limit")
arguments = parser.parse_args()
with tempfile.TemporaryDirectory() as data:
    ports = [[free_port() for _ in range(3)] for _ in range(3)]
    routes = ",".join(f"nats://127.0.0.1:{peer}" for _, peer, _ in ports)
    commands = [
        f"nats-server -js -sd {data}/{client} -n n{client} -a 127.0.0.1 -p {client} -m {monitor} "
        f"--cluster_name c --cluster nats://127.0.0.1:{peer} --routes {routes}"
        for client, peer, monitor in ports
    ]
    servers = [subprocess.Popen(command.split(), stderr=subprocess.DEVNULL) for command in commands]
    try:
        sys.exit(any(differs(f"s{attempt}") for attempt in range(5)))
    finally:
        for process in servers:
            process.kill()
            process.wait()

"""Prints a NATS server's streams as JSON, for the exercise workload: `nats_exercise.py HOST PREFIX`.

Settings, counts and consumers are the server's own. Messages come from each stream's leader.
"""

import json
import socket
import sys
from typing import Any

# The others are timestamps, or are known only to a leader.
STATE = ("messages", "bytes", "first_seq", "last_seq", "num_subjects")


def message(stream: str, sequence: int) -> Any:
    body = json.dumps({"seq": sequence})
    server.write(f"PUB $JS.API.STREAM.MSG.GET.{stream} {inbox} {len(body)}\r\n{body}\r\n".encode())
    server.flush()
    next(line for line in server if line.startswith(b"MSG"))
    response = json.loads(server.readline())
    if response.get("error", {}).get("code") == 503:
        sys.exit(response["error"]["description"])
    return response.get("message")


def describe(stream: dict[str, Any]) -> dict[str, Any]:
    name, state = stream["name"], stream["state"]
    if not stream.get("cluster", {}).get("leader"):
        sys.exit(f"stream {name} has no leader")
    return {
        "config": stream["config"],
        "state": {field: state.get(field, 0) for field in STATE},
        "consumers": {it["name"]: it["config"] for it in stream.get("consumer_detail", [])},
        "stored": [message(name, sequence) for sequence in range(1, min(state["last_seq"], 40) + 1)],
    }


if __name__ == "__main__":
    host, prefix = sys.argv[1:]
    monitor = socket.create_connection((host, 8222), timeout=5)
    monitor.sendall(b"GET /jsz?consumers=true&config=true HTTP/1.0\r\n\r\n")
    accounts = json.loads(monitor.makefile().read().split("\n\n", 1)[1]).get("account_details", [])
    server = socket.create_connection((host, 4222), timeout=2).makefile("rwb")
    inbox = f"_INBOX.{monitor.getsockname()[1]}"
    server.write(f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\n'.encode())
    streams = (stream for account in accounts for stream in account.get("stream_detail", []))
    print(json.dumps({it["name"]: describe(it) for it in streams if it["name"].startswith(prefix)}))

# The client program of nats-streams.toml: nats-streams_client.py ADDRESS.
#
# A run has one stream. Each key is a subject in it, and an offset is a sequence number of the stream. A message
# without a body is a marker (see `read`), which polls and receives skip.
from __future__ import annotations

import asyncio
import json
import sys
import time
from contextlib import suppress
from typing import Any

import nats
from ordeal_client import Client, Fail, serve

TIMEOUT_S = 1.0
ACK_WAIT_NS = 2 * 10**9
MOST_REPLICAS = 5
POLL_BATCH = 16
NOT_FOUND, NO_RESPONDERS = "404", "503"
# The library would send buffered requests again after it has reconnected.
NO_RECONNECTS: dict[str, Any] = {"allow_reconnect": False, "max_reconnect_attempts": 1, "reconnect_time_wait": 0}

wait_for = asyncio.new_event_loop().run_until_complete


async def ignore(error: Exception) -> None:
    """Replaces the library's error log. The request that an error affects reports it."""


def status(reply: Any) -> str | None:
    return str(reply.headers["Status"]) if "Status" in (reply.headers or {}) else None


class JetStream(Client):
    def __init__(self, address: str) -> None:
        self.address = address
        self.connection: Any = None
        self.consumers: set[str] = set()
        self.ack_subjects: dict[tuple[str, int], str] = {}

    @property
    def stream(self) -> str:
        return f"ordeal_{self.run_id}"

    async def exchange(self, subject: str, body: bytes) -> Any:
        if self.connection is None or not self.connection.is_connected:
            try:
                connecting = nats.connect(self.address, error_cb=ignore, **NO_RECONNECTS)
                self.connection = await asyncio.wait_for(connecting, TIMEOUT_S)
            except Exception as error:
                raise Fail(f"cannot connect: {type(error).__name__}") from error
        # A pulled message keeps its own subject, so the library's shared inbox would drop it.
        inbox = self.connection.new_inbox()
        replies = await self.connection.subscribe(inbox)
        try:
            await self.connection.publish(subject, body, reply=inbox)
            return await replies.next_msg(TIMEOUT_S)
        finally:
            with suppress(nats.errors.Error):
                await replies.unsubscribe()

    def call(self, subject: str, body: object = None) -> Any:
        reply = wait_for(self.exchange(subject, b"" if body is None else json.dumps(body).encode()))
        if status(reply) == NO_RESPONDERS:
            raise Fail("no responders")
        return reply

    def call_json(self, subject: str, body: object = None) -> Any:
        response = json.loads(self.call(subject, body).data)
        if "error" in response:
            raise RuntimeError(response["error"].get("description"))
        return response

    def ready(self) -> bool:
        return bool(self.call_json("$JS.API.INFO"))

    def setup(self, nodes: int) -> None:
        config = {"name": self.stream, "subjects": [f"{self.stream}.*"], "storage": "file", "allow_direct": True}
        self.call_json(f"$JS.API.STREAM.CREATE.{self.stream}", {**config, "num_replicas": min(nodes, MOST_REPLICAS)})
        self.read("setup", 0)  # Replicas serve reads only some time after the stream is created.

    def leader(self) -> str:
        return str(self.call_json(f"$JS.API.STREAM.INFO.{self.stream}")["cluster"]["leader"])

    def send(self, key: str, message: int | None) -> int:
        return int(self.call_json(f"{self.stream}.{key}", message)["seq"])

    def read(self, key: str, offset: int) -> list[tuple[int, int]]:
        """The next messages from `offset` on, or none at the end of the log.

        Any replica may respond, and it may lag. So only a marker that this call has appended shows the end.
        """
        entries: list[tuple[int, int]] = []
        marker, deadline = None, 0.0
        while len(entries) < POLL_BATCH and (marker is None or offset <= marker):
            request = {"seq": max(offset, 1), "next_by_subj": f"{self.stream}.{key}"}
            reply = self.call(f"$JS.API.DIRECT.GET.{self.stream}", request)
            if status(reply) is None:
                sequence = int(reply.headers["Nats-Sequence"])
                if reply.data:
                    entries.append((sequence, int(reply.data)))
                offset = sequence + 1
            elif status(reply) != NOT_FOUND:
                raise Fail(f"status {status(reply)}")
            elif entries:
                break
            elif marker is None:
                marker, deadline = self.send(key, None), time.monotonic() + TIMEOUT_S / 2
            elif time.monotonic() < deadline:
                time.sleep(0.005)
            else:
                raise Fail("the replica lags")
        return entries

    def poll(self, key: str, offset: int) -> list[tuple[int, int]]:
        try:
            return self.read(key, offset)
        except (RuntimeError, nats.errors.Error) as error:
            raise Fail(str(error)) from error

    def publish(self, key: str, message: int) -> None:
        self.send(key, message)

    def consumer(self, key: str) -> str:
        """The queue's durable consumer, as STREAM.NAME. Creating it again changes nothing."""
        if key not in self.consumers:
            subject = f"{self.stream}.{key}"
            config = {"durable_name": key, "filter_subject": subject, "ack_policy": "explicit", "ack_wait": ACK_WAIT_NS}
            request = {"stream_name": self.stream, "config": config}
            try:
                self.call_json(f"$JS.API.CONSUMER.DURABLE.CREATE.{subject}", request)
            except (RuntimeError, nats.errors.Error) as error:
                raise Fail(f"cannot create the consumer: {error}") from error
            self.consumers.add(key)
        return f"{self.stream}.{key}"

    def receive(self, key: str, _: None) -> int | None:
        while True:
            reply = self.call(f"$JS.API.CONSUMER.MSG.NEXT.{self.consumer(key)}", {"batch": 1, "no_wait": True})
            if status(reply) in (NOT_FOUND, "408"):
                return None
            if status(reply) is not None:
                raise RuntimeError(f"status {status(reply)}")
            if reply.data:
                self.ack_subjects[key, int(reply.data)] = reply.reply
                return int(reply.data)
            self.call(reply.reply)

    def ack(self, key: str, message: int) -> None:
        if (key, message) not in self.ack_subjects:
            raise Fail("this process did not receive the message")
        self.call(self.ack_subjects.pop((key, message)))  # An empty body acknowledges.

    def depth(self, key: str, _: None) -> int:
        # `num_pending` may be outdated, or 0 while the consumer has no leader, so the stream itself is read. An
        # outdated `delivered` can only make the result too large.
        info = self.call_json(f"$JS.API.CONSUMER.INFO.{self.consumer(key)}")
        return int(info["num_ack_pending"]) or len(self.poll(key, info["delivered"]["stream_seq"] + 1))


client = JetStream(sys.argv[1])
serve(client)
if client.connection is not None:
    wait_for(client.connection.close())

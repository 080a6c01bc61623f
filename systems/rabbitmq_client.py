# The client program of rabbitmq.toml: rabbitmq_client.py ADDRESS ADDRESSES quorum|transient.
from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any

import pika
from ordeal_client import Client, Fail, Unconfirmed, serve
from pika.exceptions import AMQPError, UnroutableError

ADDRESS, ADDRESSES, IS_QUORUM = sys.argv[1], sys.argv[2].split(","), sys.argv[3] == "quorum"
LOGIN = pika.PlainCredentials(*os.environ["RABBITMQ_LOGIN"].split(":", 1))
# Since 4.0, a quorum queue drops a message after 20 deliveries by default.
QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 1_000_000, "x-quorum-initial-group-size": len(ADDRESSES)}
ARGUMENTS = QUORUM if IS_QUORUM else {"x-queue-type": "classic"}
PROPERTIES = pika.BasicProperties(delivery_mode=2 if IS_QUORUM else 1)


def connect(address: str) -> Any:
    host, port = address.rsplit(":", 1)
    try:
        # No heartbeats: pika sends none while this program waits for a request.
        parameters = pika.ConnectionParameters(host.strip("[]"), int(port), credentials=LOGIN, heartbeat=0)
        return pika.BlockingConnection(parameters)
    except (AMQPError, OSError) as error:
        raise Fail(f"cannot connect: {type(error).__name__}") from error


class Session:
    """A connection to one node, opened on demand."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.channel: Any = None
        self.declared: set[str] = set()
        self.delivery_tags: dict[tuple[str, int], int] = {}

    @contextmanager
    def channel_for(self, queue: str) -> Iterator[Any]:
        """A channel on which `queue` is declared. An error closes the connection, which requeues its deliveries."""
        is_sent = False
        try:
            if self.channel is None:
                self.channel = connect(self.address).channel()
                self.channel.confirm_delivery()
            if queue not in self.declared:
                self.channel.queue_declare(queue, durable=True, arguments=ARGUMENTS)
                self.declared.add(queue)
            is_sent = True
            yield self.channel
        except AMQPError as error:
            channel, self.channel, self.declared, self.delivery_tags = self.channel, None, set(), {}
            if channel is not None:
                with suppress(AMQPError):
                    channel.connection.close()
            if not is_sent or isinstance(error, UnroutableError):
                raise Fail(repr(error)) from error
            raise


class RabbitMQ(Client):
    def __init__(self) -> None:
        self.own = Session(ADDRESS)
        self.others = [Session(address) for address in ADDRESSES if address != ADDRESS]

    def ready(self) -> bool:
        connect(ADDRESS).close()
        return True

    def setup(self, nodes: int) -> None:
        """Checks that the nodes form one cluster: each must see a queue that is deleted with this connection."""
        with closing(connect(ADDRESS)) as connection:
            queue = connection.channel().queue_declare(f"ordeal-{self.run_id}", exclusive=True).method.queue
            for address in ADDRESSES:
                with closing(connect(address)) as other:
                    channel = other.channel()
                    channel.confirm_delivery()
                    channel.basic_publish("", queue, b"", mandatory=True)

    def publish(self, key: str, message: int) -> None:
        with self.own.channel_for(key) as channel:
            channel.basic_publish("", key, str(message), PROPERTIES, mandatory=True)

    def receive(self, key: str, _: None) -> int | None:
        with self.own.channel_for(key) as channel:
            delivery, _properties, body = channel.basic_get(key)
        if delivery is None:
            return None
        self.own.delivery_tags[key, int(body)] = delivery.delivery_tag
        return int(body)

    def ack(self, key: str, message: int) -> None:
        if (key, message) not in self.own.delivery_tags:
            raise Fail("this connection did not receive the message")
        with self.own.channel_for(key) as channel:
            channel.basic_ack(self.own.delivery_tags.pop((key, message)))
            # AMQP confirms no acknowledgement. A later response shows that the node has accepted it, but not that the
            # queue has committed it, so it may still be redelivered.
            channel.basic_qos()
        raise Unconfirmed

    def depth(self, key: str, _: None) -> int:
        # AMQP counts only ready messages, and reports 0 if the queue's leader is slow to respond. A get goes through
        # the queue's log instead. One through each node also arrives after that node's notices of closed connections,
        # whose unacknowledged messages are then ready again.
        for session in [self.own, *self.others, self.own]:
            with session.channel_for(key) as channel:
                if count := channel.queue_declare(key, passive=True).method.message_count:
                    return int(count)
                if delivery := channel.basic_get(key)[0]:
                    channel.basic_reject(delivery.delivery_tag, requeue=True)
                    return 1
        return 0


serve(RabbitMQ())

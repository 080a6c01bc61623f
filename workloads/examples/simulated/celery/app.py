"""A web service: POST /NAME schedules a reminder for 64 minutes later, and GET lists those that were sent."""

import json
import os
from collections.abc import Callable
from typing import Any
from wsgiref.simple_server import make_server

import celery
import redis

app = celery.Celery(broker=os.environ["REDIS"])
database = redis.from_url(os.environ["REDIS"], decode_responses=True)


def send(name: str) -> None:
    database.rpush("sent", name)


reminder = app.task(send, name="send")


def handle(request: dict[str, Any], respond: Callable[..., object]) -> list[bytes]:
    if request["REQUEST_METHOD"] == "POST":
        reminder.apply_async([request["PATH_INFO"][1:]], countdown=64 * 60)
    respond("200 OK", [])
    return [json.dumps(database.lrange("sent", 0, -1)).encode()]


if __name__ == "__main__":
    make_server("", 8000, handle).serve_forever()

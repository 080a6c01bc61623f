"""A client program whose session is its process: it reads its own last write of each key."""

from ordeal_client import Client, Value, serve

values: dict[str, Value] = {}


class Private(Client):
    def ready(self) -> bool:
        return True

    def get(self, key: str) -> Value:
        return values.get(key)

    def set(self, key: str, value: Value) -> None:
        values[key] = value


serve(Private())

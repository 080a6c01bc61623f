"""The requests and the dump of Redis and Valkey, for the exercise workload.

    redis_exercise.py HOST PORT requests       prints a template for each write in COMMAND DOCS
    redis_exercise.py HOST PORT dump PREFIX    prints the keys with that prefix as JSON
"""

import json
import socket
import sys
from typing import Any

# These need another server or a serialized value, or are internal.
UNUSABLE = {"migrate", "restore", "restore-asking", "pfdebug"}
# Values by a word of the argument's name or token. Nothing may expire during a run, or block for long.
VALUES = {
    "seconds milliseconds": "{90000000|90000000|80000000|0}",
    # Before 7.0.8, 0.001 s is rounded down to 0, which blocks for ever.
    "timeout": "0.002",
    "block db": "1",
    "group": "g",
    "idle": "0",
    "encoding": "{u8|i5}",
    "longitude latitude": "{1|2.5|-30}",
    "min max start stop end": "{0|1|-1|2}",
    "field member consumer": "{word}",
}
STREAM_ID = "{1-0|1-0|1-1|2-0|0}"
STREAM_IDS = {"xadd": "{1-*|1-*|2-*}", "xreadgroup": "{>|>|0}", "xgroup": "{0|0|1-0|9-0}"}
TYPES = {"key": "{key}", "integer": "{1|2|0|{number}}", "double": "{1|0.1|{number}|{-0|1e17|inf}}", "pattern": "nosort"}
READS = {"string": "GET", "list": "LRANGE 0 -1", "set": "SMEMBERS", "zset": "ZRANGE 0 -1 WITHSCORES", "hash": "HGETALL"}


def reply() -> Any:
    line = server.readline()
    kind, rest = line[:1], line[1:-2].decode("latin-1")
    if kind in (b"$", b"="):
        return server.read(int(rest) + 2)[:-2].decode("latin-1")
    if kind in (b"*", b"~"):
        return [reply() for _ in range(int(rest))]
    if kind == b"%":
        return {reply(): reply() for _ in range(int(rest))}
    if kind in (b"-", b""):
        sys.exit(rest or "the server closed the connection")
    return int(rest) if kind == b":" else None if kind == b"_" else rest


def send(*commands: list[str]) -> list[Any]:
    for words in commands:
        server.write((f"*{len(words)}\r\n" + "".join(f"${len(it)}\r\n{it}\r\n" for it in words)).encode("latin-1"))
    server.flush()
    return [reply() for _ in commands]


def value(command: str, argument: dict[str, Any]) -> str:
    kind, words = argument["type"], f"{argument['name']}-{argument.get('display_text')}".lower().split("-")
    if kind == "oneof":
        options = [template(command, [it]) for it in argument["arguments"]]
        # Other requests could not name an id that the server has chosen.
        return "{" + "|".join(it for it in options for _ in range(4 if it != "*" and "*" in options else 1)) + "}"
    if kind == "block":
        return template(command, argument["arguments"])
    if kind in ("pure-token", "key"):
        return TYPES.get(kind, "")
    if command[0] == "x" and kind == "string" and {"id", "start", "lastid", "threshold"} & set(words):
        return "{1|2|0}" if "threshold" in words else STREAM_IDS.get(command.split("|")[0], STREAM_ID)
    if "lex" in command:
        return "{-|+|[b}"
    if "unix" in words:
        return "{{4102444800|4102444900}" + "000" * ("milliseconds" in words) + "|1}"
    words = ["block"] if argument.get("token") == "BLOCK" else words
    named = (values for names, values in VALUES.items() if set(names.split()) & set(words))
    return next(named, TYPES.get(kind, "{1|1|{number}|{word}|{{word}|{blob}}}"))


def template(command: str, arguments: list[dict[str, Any]], times: int = 0) -> str:
    """An argument such as `numkeys` counts the repeated one after it, which then occurs `times` times."""
    parts = []
    for place, argument in enumerate(arguments):
        token, flags, rest = argument.get("token", ""), argument.get("flags", []), arguments[place + 1 :]
        if argument["name"].startswith("num") and rest and "multiple" in rest[0].get("flags", []):
            parts.append(token + " {" + "|".join(f"{n} {template(command, rest, n)}" for n in (1, 2)) + "}")
            break
        text = value(command, argument)
        if "multiple" in flags:
            again = f" {token} {text}" if "multiple_token" in flags else f" {text}"
            text += again * (times - 1) if times else "{|||" + again + "}"
        text = f"{token} {text}".strip()
        parts.append("{|||" + text + "}" if "optional" in flags else text)
    return " ".join(it.strip() for it in parts).replace(" {|||", "{||| ")


def requests() -> None:
    (docs,) = send(["COMMAND", "DOCS"])
    for command in list(docs.values()):
        docs.update(command.get("subcommands", {}))
    names = sorted(set(docs) - UNUSABLE, key=lambda name: (docs[name]["group"], name))
    for name, info in zip(names, send(["COMMAND", "INFO", *names])[0]):
        if "write" in info[2] and "{key}" in (text := template(name, docs[name].get("arguments", []))):
            print(name.upper().replace("|", " "), text)


def read(key: str, kind: str) -> list[str]:
    if kind == "stream":
        return ["XINFO", "STREAM", key, "FULL", "COUNT", "0"]
    if kind == "array":
        # A digest visits every index of a sparse array, which blocks the server.
        return ["ARSCAN", key, "0", str(2**64 - 2)]
    command, *arguments = READS.get(kind, "").split() or [""]
    return [command, key, *arguments] if command else ["DEBUG", "DIGEST-VALUE", key]


def database(number: str, prefix: str) -> dict[str, Any]:
    _, keys, (has_field_expiry,) = send(["SELECT", number], ["KEYS", prefix + "*"], ["COMMAND", "INFO", "HPEXPIRETIME"])
    kinds, expiries = (send(*([command, key] for key in keys)) for command in ("TYPE", "PEXPIRETIME"))
    state = {}
    for key, kind, expiry, held in zip(keys, kinds, expiries, send(*map(read, keys, kinds))):
        state[key] = {kind: sorted(held) if kind == "set" else held, "expiry": expiry}
        if kind == "hash" and held:
            request = ["HPEXPIRETIME", key, "FIELDS", str(len(held)), *held]
            times = send(request)[0] if has_field_expiry else [-1] * len(held)
            state[key][kind] = {it: {"value": held[it], "expiry": at} for it, at in zip(held, times)}
    return state


def dump(prefix: str) -> None:
    info = dict(line.split(":", 1) for line in send(["INFO"])[0].splitlines() if ":" in line)
    if info.get("master_link_status") == "down":
        sys.exit("the replica is not connected to its primary")
    if "1" in (info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"]):
        sys.exit("the log is being rewritten")
    state = {f"db{number}": database(number, prefix) for number in "01"}
    print(json.dumps({"position": info["master_repl_offset"], **state}))


if __name__ == "__main__":
    server = socket.create_connection((sys.argv[1], int(sys.argv[2]))).makefile("rwb")
    send(["HELLO", "3"])
    if sys.argv[3] == "dump":
        dump(sys.argv[4])
    else:
        requests()

"""One node with a set, a counter, a queue, a lock, ids, a broker, a log and accounts: server.py FLAW.

POST /OPERATION/KEY with a JSON body. FLAW is "none", or the operation that goes wrong on every seventh call.
With "late", a queue hides its first message until it has once been reported as empty.
"""

import json
import sys
import threading
import time
from collections import Counter, defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

lock, calls = threading.Lock(), Counter()
lists, numbers, owners, held, paid = defaultdict(list), Counter(), {}, defaultdict(dict), set()
hidden = {}


def perform(f, key, value, wrong):
    items = lists[key]
    if f == "publish" and sys.argv[1] == "late" and key not in hidden:
        hidden[key] = [value]
    elif f == "depth" and hidden.get(key) and not items and not held[key]:
        items.append(hidden[key].pop())
        return 0
    elif f in ("set-add", "enqueue", "publish"):
        items.extend([] if wrong else [value])
    elif f == "set-read":
        return [str(item) for item in items]
    elif f in ("counter-add", "generate"):
        numbers[key] += 0 if wrong else value or 1
        return numbers[key]
    elif f in ("counter-read", "total"):
        return numbers[key]
    elif f == "dequeue":
        return items.pop(0) if items else None
    elif f == "acquire":
        return owners.setdefault(key, value) == value or wrong
    elif f == "release":
        return owners.get(key) == value and bool(owners.pop(key))
    elif f == "lock-read":
        return owners.get(key)
    elif f == "receive":
        expired = [message for message, since in held[key].items() if since + 2 < time.monotonic()]
        message = expired[0] if expired else items.pop(0) if items else None
        held[key].update({} if message is None else {message: time.monotonic()})
        return message
    elif f == "ack":
        held[key].pop(value, None)
        items.extend([value] if wrong else [])
    elif f == "depth":
        return len(items) + len(held[key])
    elif f == "send":
        items.append(None if wrong else value)
        return 2 * len(items)
    elif f == "poll":
        return [[2 * at, item] for at, item in enumerate(items, 1) if 2 * at >= value and item is not None][:5]
    elif f == "pay" and (sys.argv[1] == "pay" or value["id"] not in paid):
        paid.add(value["id"])
        numbers[key] += value["amount"]
    return None


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        _, f, key = self.path.split("/")
        body = self.rfile.read(length := int(self.headers.get("Content-Length", 0)))
        if len(body) < length:
            return
        with lock:
            calls[f] += 1
            result = perform(f, key, json.loads(body or "null"), f == sys.argv[1] and calls[f] % 7 == 0)
        encoded = json.dumps({"result": result}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(encoded)))
        self.end_headers()
        self.wfile.write(encoded)

    do_POST = do_GET

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("", 8000), Handler).serve_forever()

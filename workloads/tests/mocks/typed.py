"""A one-node lin-kv store that, like a node in a typed language, crashes unless keys and values are integers."""

import json
import sys

store = {}
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"]
    for field in ("key", "value", "from", "to"):
        assert isinstance(body.get(field, 0), int), f"{field} is no integer: {body}"
    kind, key = body["type"], body.get("key")
    reply = {"type": f"{kind}_ok"}
    if kind in ("read", "cas") and key not in store:
        reply = {"type": "error", "code": 20}
    elif kind == "read":
        reply["value"] = store[key]
    elif kind == "cas" and store[key] != body["from"]:
        reply = {"type": "error", "code": 22}
    elif kind != "init":
        store[key] = body["to" if kind == "cas" else "value"]
    reply["in_reply_to"] = body["msg_id"]
    print(json.dumps({"src": message["dest"], "dest": message["src"], "body": reply}), flush=True)

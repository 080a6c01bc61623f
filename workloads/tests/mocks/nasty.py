#!/usr/bin/env python3
"""A one-node store whose text would command a terminal or a CI system: nasty.py ADDRESS MODE.

The text is the body of every write's response (error), the last log line of a crash (die) or of a failed start
(boot), or the digest of the state (hash).
"""

import http.server
import json
import os
import sys
import threading

TEXT = "\x1b[31mMOCK\x9b\u202e\n::error::MOCK\nhttp://mock\r::warning::MOCK \x1b[2J ##[error]MOCK"
if sys.argv[1] == "--version":
    print(TEXT)
    sys.exit()
address, mode = sys.argv[1:3]
print("ERROR " + TEXT, flush=True)
if mode == "boot":
    sys.exit(3)
notes, lock = {}, threading.Lock()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def log_message(self, *_):
        pass

    def respond(self, body):
        if self.path in ("/ready", "/status"):
            return 200, {"applied": 1, "hash": TEXT + address if mode == "hash" else "h"}
        key = self.path.split("/")[2]
        if mode == "die" and notes:
            print("panic: " + TEXT, flush=True)
            os._exit(7)
        if self.command == "GET":
            return (200, {"value": notes[key]}) if key in notes else (404, {"error": "no such note"})
        # Two nodes that took writes would differ in more than their digests.
        if mode in ("error", "hash"):
            return 500, TEXT
        if self.command == "POST" and notes.get(key) != json.loads(body)["old"]:
            return 409, {"current": notes.get(key)}
        notes[key] = body if self.command == "PUT" else json.loads(body)["new"]
        return 200, {}

    def serve(self):
        request = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        with lock:
            status, response = self.respond(request)
        body = (response if isinstance(response, str) else json.dumps(response)).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = serve


http.server.ThreadingHTTPServer((address, 8000), Handler).serve_forever()

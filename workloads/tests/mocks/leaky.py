"""A correct store for one node, which quotes its secrets: leaky.py ADDRESS PORT KEY_FILE.

With DIE in its environment, it logs that text and exits at its tenth request.
"""

import base64
import http.server
import json
import os
import sys
import threading
import urllib.parse
from pathlib import Path

data, lock, requests = {}, threading.Lock(), 0
secrets = [value for name, value in os.environ.items() if name.endswith("_PASSWORD")]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def answer(self, body):
        global requests
        requests += 1
        if requests == 10 and "DIE" in os.environ:
            print(os.path.expandvars(os.environ["DIE"]), flush=True)
            os._exit(1)
        if requests == 5:
            return 503, "cannot reach the database with " + " or ".join(secrets)
        if self.command == "PUT":
            data[self.path] = body
        return (200, data[self.path]) if self.path in data else (404, "")

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        with lock:
            status, text = (200, "") if self.path == "/up" else self.answer(body)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_PUT = do_GET

    def log_message(self, *_):
        pass


for secret in [*secrets, Path(sys.argv[3]).read_text().strip()]:
    basic = base64.b64encode(f"me:{secret}".encode()).decode()
    print("connecting with", secret, json.dumps(secret), urllib.parse.quote_plus(secret), basic, flush=True)
print("login for operator with", "Unde" + "clared42", flush=True)
http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()

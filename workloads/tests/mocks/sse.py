"""A correct one-node store with a watch of server-sent events: sse.py ADDRESS plain|bom|cr"""

import http.server
import json
import sys
import threading
import time
import urllib.parse

address, spelling = sys.argv[1:]
changed = threading.Condition()
values, log = {}, []


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        url = urllib.parse.urlparse(self.path)
        query = dict(urllib.parse.parse_qsl(url.query))
        key = query.get("key")
        if url.path == "/watch":
            self.watch(int(query["from"]))
            return
        with changed:
            if url.path in ("/get", "/ready"):
                reply = {"value": values.get(key)}
            elif url.path == "/cas" and values.get(key) != query.get("old"):
                reply = {"ok": False}
            else:
                values[key] = query["value"]
                log.append({"key": key, "value": query["value"]})
                reply = {"ok": True, "rev": len(log)}
                changed.notify_all()
        body = json.dumps(reply).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def watch(self, revision):
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Connection", "close")
        self.end_headers()
        ending = "\r\r" if spelling == "cr" else "\n\n"
        deadline = time.monotonic() + 1
        try:
            if spelling == "bom":
                self.wfile.write("\ufeff".encode())
            while time.monotonic() < deadline:
                with changed:
                    if len(log) <= revision:
                        changed.wait(0.1)
                    changes = log[revision:]
                for change in changes:
                    revision += 1
                    data = json.dumps({"index": revision, "changes": [change]})
                    self.wfile.write(f"data: {data}{ending}".encode())
        except OSError:
            pass


http.server.ThreadingHTTPServer.request_queue_size = 128
http.server.ThreadingHTTPServer((address, 8000), Handler).serve_forever()

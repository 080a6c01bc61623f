"""A primary whose backups get each write late: lagging.py ADDRESS MEMBERS SECONDS. Every node serves its own copy."""

import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from time import monotonic, sleep
from urllib.request import ProxyHandler, build_opener

ADDRESS, (PRIMARY, *BACKUPS), LAG = sys.argv[1], sys.argv[2].split(","), float(sys.argv[3])
values: dict[str, str] = {}
pending: Queue[tuple[float, str]] = Queue()
lock = threading.Lock()


def replicate() -> None:
    opener = build_opener(ProxyHandler({}))
    while True:
        due, path = pending.get()
        sleep(max(0, due - monotonic()))
        for backup in BACKUPS:
            opener.open(f"http://{backup}:8000/copy/{path}").close()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        function, key, value, *_ = [*self.path.split("/")[1:], "", ""]
        status, body = 200, ""
        with lock:
            if function == "get":
                status, body = (200, values[key]) if key in values else (404, "")
            elif function == "set" and ADDRESS != PRIMARY:
                status = 421
            elif function != "ready":
                values[key] = value
                if function == "set":
                    pending.put((monotonic() + LAG, f"{key}/{value}"))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


threading.Thread(target=replicate, daemon=True).start()
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((ADDRESS, 8000), Handler).serve_forever()

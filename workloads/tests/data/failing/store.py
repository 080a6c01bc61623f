"""A one-node store that fails in the way that MODE names: store.py DATA ADDRESS PORT MODE [CERTIFICATE KEY].

With a certificate it serves HTTPS, and prints its port.
"""

import errno
import os
import signal
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

DATA, ADDRESS, PORT, MODE, *TLS = sys.argv[1:]
JOURNAL = Path(DATA, "journal")
JOURNAL.touch()
values = dict(line.split() for line in JOURNAL.read_text().splitlines())
lock = threading.Lock()


def die(message: str) -> None:
    print(message, flush=True)
    if message.startswith("panic"):
        os.abort()
    os._exit(1)


def on_stop(*_: object) -> None:
    messages = {"panic": "panic: close of closed channel", "verify": "FATAL verification failed"}
    die(messages.get(MODE, "bye"))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self) -> None:
        key, _, value = self.path[1:].partition("/")
        with lock:
            if value and MODE == "no-space":
                die(f"fatal: cannot preallocate a segment: {os.strerror(errno.ENOSPC)}")
            if value:
                with JOURNAL.open("a") as journal:
                    print(key, value, file=journal)
                values[key] = value
            text = values.get(key, "none")
            self.send_response(200 if not key or key in values else 404)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: object) -> None:
        pass


signal.signal(signal.SIGTERM, on_stop)
server = ThreadingHTTPServer((ADDRESS, int(PORT)), Handler)
if TLS:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(TLS[0], TLS[1])
    server.socket = context.wrap_socket(server.socket, server_side=True)
    print(server.server_port, flush=True)
server.serve_forever()

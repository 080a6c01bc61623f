"""A store in the files of n1, whose background threads report what a hold does to them.

    store.py INDEX PORT SIDE_PORT PEER_SIDE_ADDRESS [watchdog|encoded]
"""

import array
import base64
import fcntl
import http.server
import os
import socket
import struct
import sys
import termios
import threading
import time
from pathlib import Path

index, port, side_port, peer, *options = sys.argv[1:]
saved, lock = {}, threading.Lock()
os.makedirs("keys", exist_ok=True)
MESSAGE = bytes(range(251)) * 1200
if "encoded" in options:
    MESSAGE = b'{"data":"%s"}' % base64.b64encode(b"snapshot at index 7")


def say(text):
    os.write(1, f"{text}\n".encode())


def save(name):
    while True:
        with open(f"{name}.tmp", "w") as file:
            file.write(name)
        os.rename(f"{name}.tmp", name)
        saved[name] = time.monotonic()
        if saved[name] - min(saved.values()) > 1:
            say(f"{name} was saved while the other file waited")
            if "watchdog" in options:
                os._exit(3)
        time.sleep(0.02)


def send():
    """Sends each message on its own connection, and resets that once the message is acknowledged."""
    host, port = peer.split(":")
    while True:
        time.sleep(0.05)
        try:
            with socket.create_connection((host, int(port)), timeout=2) as link:
                link.sendall(MESSAGE)
                unacknowledged, deadline = array.array("i", [1]), time.monotonic() + 2
                while unacknowledged[0] and time.monotonic() < deadline:
                    time.sleep(0.01)
                    fcntl.ioctl(link, termios.TIOCOUTQ, unacknowledged)
                link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        except OSError:
            pass


def receive(link):
    accepted, received = time.time(), b""
    try:
        while part := link.recv(65536):
            received += part
    except ConnectionResetError:
        pass
    state = "whole" if received == MESSAGE else f"with {len(received)} bytes"
    say(f"a message arrived {state} and {'late' if time.time() - accepted > 1 else 'on time'}")


def accept():
    listener = socket.create_server(("127.0.0.1", int(side_port)))
    while True:
        threading.Thread(target=receive, args=(listener.accept()[0],)).start()


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with lock:
            file = Path("keys" + self.path)
            if self.command == "PUT" and index == "1":
                Path("keys/new").write_bytes(body)
                os.rename("keys/new", file)
            value = file.read_bytes() if file.exists() else None
        self.send_response(200 if self.path == "/ready" else 421 if index != "1" else 404 if value is None else 200)
        self.end_headers()
        self.wfile.write(value or b"")

    do_GET = do_PUT = respond


jobs = [(save, "a"), (save, "b"), (send,)] if index == "1" else [(accept,)]
for job, *arguments in jobs:
    threading.Thread(target=job, args=arguments, daemon=True).start()
http.server.ThreadingHTTPServer.request_queue_size = 64
http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()

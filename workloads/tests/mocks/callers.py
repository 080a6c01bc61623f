"""A node that calls others on request. Usage: callers.py HOST:PORT MEMBER,...

GET /N calls member N, counted from 1, and returns `reached` or `failed`. GET /to/HOST:PORT calls that address.
GET /keep/N only connects to member N, and GET /kept/N then makes its call on that connection.
GET /address returns where the node listens. GET /udp makes it listen for datagrams too.
GET /unix/NAME makes it listen on that Unix socket and accept one connection later, or connect if another node listens.
"""

import http.client
import http.server
import socket
import sys
import threading

address, members = sys.argv[1], sys.argv[2].split(",")
kept: dict[str, socket.socket] = {}


def share_unix_socket(name: str) -> str:
    end = kept["unix"] = socket.socket(socket.AF_UNIX)
    if end.connect_ex(f"\0{name}") == 0:
        return end.recv(7).decode()

    def accept() -> None:
        kept["accepted"] = end.accept()[0]
        kept["accepted"].sendall(b"reached")

    end.bind(f"\0{name}")
    end.listen()
    threading.Thread(target=accept).start()
    return "reached"


def call(target: str, timeout: float, mode: str) -> str:
    if mode == "udp":
        kept[mode] = socket.socket(type=socket.SOCK_DGRAM)
        kept[mode].bind((host, 0))
        return "reached"
    if mode == "unix":
        return share_unix_socket(target)
    connection = http.client.HTTPConnection(target, timeout=timeout)
    try:
        if mode == "keep":
            connection.connect()
            kept[target] = connection.sock.dup()
            return "reached"
        if mode == "kept":
            connection.sock = kept.pop(target)
            connection.sock.settimeout(timeout)
        connection.request("GET", "/address")
        connection.getresponse().read()
    except OSError:
        return "failed"
    finally:
        connection.close()
    return "reached"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        name, body = self.path.split("/")[-1], address
        if name != "address":
            target = members[int(name) - 1] if name.isdigit() else name
            body = call(target, float(self.headers["Timeout"]), self.path.split("/")[1])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body.encode())


host, port = address.split(":")
http.server.ThreadingHTTPServer((host, int(port)), Handler).serve_forever()

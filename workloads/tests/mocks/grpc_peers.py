"""Serves its own copy of each key, and sends each write to the first node as a gRPC request that gets no response."""

import http.server
import socket
import sys

port = int(sys.argv[1])
data: dict[str, bytes] = {}
# Connections are never accepted: the kernel takes their bytes.
listener = socket.create_server(("127.0.0.1", port + 1000), backlog=1000)


def frame(kind: int, flags: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags, 0, 0, 0, 1]) + payload


def sized(tag: int, text: bytes) -> bytes:
    return bytes([tag, len(text)]) + text


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, body: bytes) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.respond(b'{"value":%s}' % data.get(self.path, b"null"))

    def do_PUT(self) -> None:
        data[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        message = sized(0x0A, self.path.encode()) + sized(0x12, data[self.path])
        # In HPACK, 0x83 is POST and 0x04 names the path.
        headers = frame(1, 4, b"\x83" + sized(0x04, b"/peers.Peers/Copy"))
        with socket.create_connection(("127.0.0.1", 9001)) as peer:
            peer.sendall(headers + frame(0, 1, len(message).to_bytes(5, "big") + message))
        self.respond(b"")


http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()

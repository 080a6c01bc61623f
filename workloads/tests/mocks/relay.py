"""The first node keeps writes, but returns 503. The others relay them over UDP, and return 200 with an error."""

import http.server
import socket
import sys

port = int(sys.argv[1])
data: dict[str, bytes] = {}
peer = socket.socket(type=socket.SOCK_DGRAM)
peer.bind(("127.0.0.1", port))


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.respond(200, b'{"value":%s}' % data.get(self.path, b"null"))

    def do_PUT(self) -> None:
        value = self.rfile.read(int(self.headers["Content-Length"]))
        if port == 8001:
            data[self.path] = value
            self.respond(503, b"")
        else:
            peer.sendto(b"relay %s %s" % (self.path.encode(), value), ("127.0.0.1", 8001))
            self.respond(200, b"relay-failed <b>\x1b[2J")


http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()

"""A store that keeps a journal on its first node. The other nodes forward to that one, and never replace it.

    journal.py DATA MODE ADDRESS FIRST

MODE is `sound`, or one of these:

    small      correct, but rejects values above 30
    stuck      rejects every write after a restart, in the words of a quota
    flaky      is like `stuck`, and does not start in the first control
    keeps      refuses its fifth write after a restart, but leaves it in the journal
    unsynced   never syncs
    racy       logs a data race, and lives on
    tired      fails every write from its 60th on
    blind      fails every read from its 60th write on
    in-place   truncates a counter before it rewrites it, and cannot start if that is empty
    exits-when-full   correct, but exits if it cannot create a file
    lagging    correct for `durable`, but reads show a write only after 2 s
    buffered   keeps its writes in the process, and logs each request to a file that it never syncs
    frozen     is suspended at its fifth write after a restart
    obedient   gets SIGTERM at its twentieth write, and exits with 1
    stopped    gets SIGTERM at its twentieth write
"""

import http.client
import os
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

FOLDER, MODE, ADDRESS, FIRST = sys.argv[1:]
# A control's data is in control/TEST/RUN/NODE/data.
if MODE == "flaky" and Path(FOLDER).match("control/*/*/*/data") and len(os.listdir(Path(FOLDER).parents[2])) == 1:
    sys.exit("this start fails")
PORT = 8000
PATH = Path(FOLDER, "journal")
HAS_RESTARTED = PATH.exists()
COUNTER = Path(FOLDER, "counter")
if COUNTER.exists() and not COUNTER.read_text():
    sys.exit("the counter is empty")
journal = PATH.open("a")
os.fsync(os.open(FOLDER, os.O_RDONLY))
values = dict(line.split()[:2] for line in PATH.read_text(errors="replace").splitlines() if line.endswith(" ."))
lock = threading.Lock()
writes = 0
written = {}


def write(key, value):
    global writes
    writes += 1
    if MODE == "racy" and writes == 5:
        print("WARNING: DATA RACE\nWrite at 0x1 by goroutine 7:\n  main.put()\n==================", flush=True)
    if MODE == "stopped" and writes == 20:
        os.kill(os.getpid(), signal.SIGTERM)
    if MODE == "obedient" and writes == 20:
        print("received SIGTERM, shutting down", flush=True)
        os._exit(1)
    if MODE == "frozen" and HAS_RESTARTED and writes == 5:
        os.kill(os.getpid(), signal.SIGSTOP)
    if MODE == "tired" and writes >= 60:
        return 429, "tired"
    if MODE == "exits-when-full":
        try:
            Path(FOLDER, f"room-{writes}").write_text("room")
        except OSError:
            os._exit(1)
    if MODE == "in-place":
        COUNTER.write_text(str(writes))
    if MODE == "buffered":
        with Path(FOLDER, "visits").open("a") as visits:
            print("a client has visited", file=visits)
        values[key] = value
        return 200, "saved"
    if MODE == "small" and int(value) > 30:
        return 422, "too large"
    if MODE in ("stuck", "flaky") and HAS_RESTARTED:
        return 429, "quota exceeded"
    print(f"\n{key} {value} .", file=journal, flush=True)
    if MODE != "unsynced":
        os.fsync(journal.fileno())
    if MODE == "keeps" and HAS_RESTARTED and writes == 5:
        return 409, "not saved"
    values[key] = value
    written[key] = time.monotonic()
    return 200, "saved"


def forward(path):
    connection = http.client.HTTPConnection(FIRST, PORT, timeout=0.5)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException):
        return 503, "no leader"
    finally:
        connection.close()


def respond(path):
    if path == "/role":
        return 200, "leader" if ADDRESS == FIRST else "follower"
    if ADDRESS != FIRST:
        return forward(path)
    key, _, value = path[1:].partition("/")
    with lock:
        if value:
            return write(key, value)
        if MODE == "blind" and writes >= 60:
            return 500, "the index is corrupt"
        is_hidden = MODE == "lagging" and key in written and time.monotonic() < written[key] + 2
        return (200, values[key]) if key in values and not is_hidden else (404, "absent")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_GET(self):
        status, text = respond(self.path)
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        pass


Server((ADDRESS, PORT), Handler).serve_forever()

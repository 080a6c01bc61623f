"""Reports a thread's Python frames to Ordeal while that thread waits for the simulated disk.

Python imports this file at its start. It avoids importing modules that the program may patch or shadow.
"""

import _socket
import _thread
import os
import sys

HERE = os.path.dirname(__file__)
STANDARD_LIBRARY = os.path.dirname(os.__file__) + os.sep

# Unload `dis` and its dependencies after importing them, so that the traced program imports its own copies.
LOADED = set(sys.modules)
dis = __import__("dis")
for module in set(sys.modules) - LOADED:
    del sys.modules[module]

MARKS: "dict[object, dict[int, str]]" = {}


def marks(code: object) -> "dict[int, str]":
    """Identifies each line of a function by the names and constants that it loads. Equal lines are numbered."""
    if code not in MARKS:
        starts, line = dict(dis.findlinestarts(code)), 0
        words: dict[int, set[str]] = {}
        for step in dis.get_instructions(code):
            line = starts.get(step.offset) or line
            if step.opname.startswith("LOAD_") and isinstance(step.argval, (str, bytes, int)):
                words.setdefault(line, set()).add(ascii(step.argval))
        counts: dict[str, int] = {}
        MARKS[code] = {}
        for line in sorted(words):
            text = " ".join(sorted(words[line]))
            counts[text] = counts.get(text, 0) + 1
            MARKS[code][line] = f"{counts[text]} {text}"
    return MARKS[code]


def is_library(file: str) -> bool:
    return file.startswith(STANDARD_LIBRARY) and "-packages" not in file or file.endswith("/ordeal_client.py")


def frames(thread: int, main: int) -> str:
    """The function, file, line and mark of each frame, innermost first. A library's frame has no mark."""
    # `threading.enumerate` takes a lock, which the waiting thread may hold.
    active = dict(getattr(sys.modules.get("threading"), "_active", {}))
    idents = {getattr(it, "native_id", None): ident for ident, it in active.items()}
    idents[os.getpid()] = main
    frame = sys._current_frames().get(idents.get(thread, 0))
    found = []
    while frame:
        code = frame.f_code
        if not code.co_filename.endswith(("/threading.py", "/runpy.py")) and "<frozen " not in code.co_filename:
            mark = "" if is_library(code.co_filename) else marks(code).get(frame.f_lineno, "-")
            found.append("\t".join([code.co_name, code.co_filename, str(frame.f_lineno), mark]))
        frame = frame.f_back
    return "\0".join(found[:12])


def serve(listener: _socket.socket, main: int) -> None:
    while True:
        connection, _ = listener._accept()  # type: ignore[attr-defined]
        try:
            os.write(connection, frames(int(os.read(connection, 32)), main).encode(errors="replace") + b"\n")
        except (OSError, ValueError):
            pass
        os.close(connection)


def start() -> None:
    path = os.path.join(HERE, "python." + str(os.getpid()))
    if os.path.exists(path):
        os.unlink(path)
    listener = _socket.socket(_socket.AF_UNIX)
    listener.setblocking(True)
    listener.bind(path)
    listener.listen()
    # The new thread must not receive the program's signals.
    signal = __import__("_signal")
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    _thread.start_new_thread(serve, (listener, _thread.get_ident()))
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def import_hidden_module() -> None:
    """Imports the installation's own `sitecustomize`, if it has one."""
    sys.path.remove(HERE)
    this = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError:
        sys.modules[__name__] = this


import_hidden_module()
start()
os.register_at_fork(after_in_child=start)

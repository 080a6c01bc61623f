"""Runs the Python program of an embedded store many times, and imports its libraries only once.

`fork_server.py SCRIPT [ARGUMENT...]` passes requests to a forked copy of itself that runs the script. The request
`reset` kills that copy, and the next request forks another. It exits when a copy does.
"""

import contextlib
import importlib
import json
import os
import runpy
import signal
import sys
import traceback
from typing import BinaryIO, NoReturn

ARGUMENTS = sys.argv[1:]
FOLDER = os.path.dirname(os.path.abspath(ARGUMENTS[0]))
# The names of the modules that the copies have imported, one on each line.
imported = os.memfd_create("imported")


class ImportLog:
    @staticmethod
    def find_spec(name: str, *_: object, **__: object) -> None:
        os.write(imported, f"{name}\n".encode())


def run_script(stdin: int, stdout: int) -> NoReturn:
    os.setpgid(0, 0)
    os.dup2(stdin, 0)
    os.dup2(stdout, 1)
    sys.argv = ARGUMENTS
    sys.path.insert(0, FOLDER)
    sys.meta_path.insert(0, ImportLog)
    try:
        runpy.run_path(ARGUMENTS[0], run_name="__main__")
    except BaseException:
        traceback.print_exc()
    os._exit(1)


def fork() -> tuple[int, BinaryIO, BinaryIO]:
    (stdin, requests), (responses, stdout) = os.pipe(), os.pipe()
    if (pid := os.fork()) == 0:
        run_script(stdin, stdout)
    os.close(stdin)
    os.close(stdout)
    return pid, os.fdopen(requests, "wb"), os.fdopen(responses, "rb")


def import_libraries(tried: set[str]) -> None:
    """Leaves out the modules beside the script, which may open the store when they are imported."""
    names = os.pread(imported, 1 << 20, 0).decode().split()
    os.ftruncate(imported, 0)
    os.lseek(imported, 0, os.SEEK_SET)
    for name in names:
        top = os.path.join(FOLDER, name.partition(".")[0])
        if name not in tried and not (os.path.exists(top) or os.path.exists(f"{top}.py")):
            tried.add(name)
            with contextlib.suppress(Exception):
                importlib.import_module(name)


def main() -> None:
    requests, responses = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    del sys.argv[1:]
    tried: set[str] = set()
    copy = None
    for line in requests:
        request = json.loads(line)
        if request["f"] == "reset":
            if copy:
                os.killpg(copy[0], signal.SIGKILL)
                os.waitpid(copy[0], 0)
                import_libraries(tried)
            copy, response = None, json.dumps({"id": request["id"], "type": "ok"}).encode() + b"\n"
        else:
            copy = copy or fork()
            copy[1].write(line)
            copy[1].flush()
            if not (response := copy[2].readline()):
                os._exit(1)
        responses.write(response)
        responses.flush()


main()

"""Measures `checker check` beside Porcupine, from the start of the process to its exit, as the median of three.

    python3 checker/benches/file_to_verdict.py target/dist/checker DRIVER NAME...

DRIVER is the program in checker/benches/porcupine. Each NAME selects register histories, as for `checker bench`.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

# Porcupine gives up after this many seconds.
LIMIT = 10
VERDICTS = {0: "legal", 1: "illegal", 2: "unknown"}


@dataclass(frozen=True)
class Measured:
    verdict: str
    seconds: float
    megabytes: float


def measure(command: list[str], prints_verdict: bool) -> Measured:
    with tempfile.TemporaryFile() as output:
        start = time.monotonic()
        _, status, usage = os.wait4(subprocess.Popen(command, stdout=output).pid, 0)
        seconds, code = time.monotonic() - start, os.waitstatus_to_exitcode(status)
        if code not in VERDICTS or prints_verdict and code != 0:
            sys.exit(f"`{' '.join(command)}` exited with code {code}")
        output.seek(0)
        verdict = json.load(output)["verdict"] if prints_verdict else VERDICTS[code]
    return Measured(verdict, seconds, usage.ru_maxrss / 1024)


def summary(runs: tuple[Measured, ...]) -> str:
    seconds, megabytes = median(it.seconds for it in runs), median(it.megabytes for it in runs)
    return f"{runs[0].verdict}, {seconds:.3f} s, {megabytes:.0f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checker")
    parser.add_argument("driver")
    parser.add_argument("names", nargs="+")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        write = [args.checker, "bench", "--repeat=1", f"--write={folder}", *args.names]
        subprocess.run(write, stdout=subprocess.DEVNULL, check=True)
        for file in sorted(Path(folder).iterdir()):
            commands = [args.checker, "check", str(file)], [args.driver, str(file), str(LIMIT), "once"]
            rounds = [(measure(commands[0], False), measure(commands[1], True)) for _ in range(3)]
            ours, theirs = zip(*rounds, strict=True)
            print(f"{file.stem}: Ordeal {summary(ours)}; Porcupine {summary(theirs)}", flush=True)
            if {"legal", "illegal"} <= {it.verdict for it in ours + theirs}:
                sys.exit("the checkers disagree")


if __name__ == "__main__":
    main()

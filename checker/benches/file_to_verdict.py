"""Measures `checker check` beside other checkers, from file to verdict, as the median of three.

    python3 checker/benches/file_to_verdict.py target/dist/checker --porcupine-rust DRIVER --adya ADYA [NAME...]

DRIVER is the program in checker/benches/porcupine-rust, and ADYA is that of the crate `adya`. Each NAME selects the
histories whose names contain it.
"""

import argparse
import csv
import json
import os
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from statistics import median

# porcupine-rust gives up after this many seconds.
LIMIT = 10
ROUNDS = 3
VERDICTS = {0: "legal", 1: "illegal", 2: "unknown"}

# The flags of `checker generate` for each history.
HISTORIES = {
    "1000 keys": "--operations 1000000 --keys 1000 --processes 20 --values 5",
    "5% indeterminate": "--operations 100000 --processes 5 --values 5 --unknown 0.05 --bug stale-reads",
    "1.3% indeterminate": "--operations 1000 --processes 5 --values 5 --unknown 0.013 --bug stale-reads",
    "100 clients": "--operations 10000 --processes 100 --values 5",
    "200 operations": "--operations 200 --processes 5 --values 5",
    "list-append": "--operations 100000 --model list-append",
}
# This history is also measured as EDN and as CSV.
IN_EVERY_FORMAT = "1000 keys"


@dataclass(frozen=True)
class Measured:
    verdict: str
    # The seconds until the first line of output, and until the exit.
    to_verdict: float
    to_exit: float
    megabytes: float


def measure(command: list[str]) -> Measured:
    start = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    assert process.stdout is not None
    with process.stdout as output:
        output.readline()
        to_verdict = time.monotonic() - start
        output.read()
    _, status, usage = os.wait4(process.pid, 0)
    to_exit = time.monotonic() - start
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode not in VERDICTS:
        sys.exit(f"`{' '.join(command)}` exited with code {process.returncode}")
    return Measured(VERDICTS[process.returncode], to_verdict, to_exit, usage.ru_maxrss / 1024)


def summary(runs: list[Measured]) -> str:
    to_verdict = median(it.to_verdict for it in runs)
    to_exit = median(it.to_exit for it in runs)
    megabytes = median(it.megabytes for it in runs)
    return f"{runs[0].verdict} after {to_verdict:.4f} s, exit after {to_exit:.4f} s, {megabytes:.0f} MB"


def write_csv(events: Path, table: Path) -> None:
    """Writes one row for each operation, in the order of their completions."""
    invocations = {}
    with events.open() as lines, table.open("w", newline="") as output:
        rows = csv.writer(output)
        rows.writerow(["client", "op", "key", "value", "call", "return", "status", "error"])
        for event in map(json.loads, lines):
            if event.get("type") == "invoke":
                invocations[event["process"]] = event
            elif "type" in event:
                call = invocations.pop(event["process"])["time"]
                operation = [event["process"], event["f"], event.get("key"), event["value"]]
                rows.writerow([*operation, call, event["time"], event["type"], event.get("error")])


def write_edn(checker: str, events: Path, edn: Path) -> None:
    """Writes the history as Jepsen does: with [key value] pairs, and without Ordeal's header."""
    convert = [checker, "convert", "--to=edn-lines", "--keys-in-values", str(events)]
    with subprocess.Popen(convert, stdout=subprocess.PIPE) as converted, edn.open("wb") as output:
        assert converted.stdout is not None
        output.writelines(line for line in converted.stdout if not line.startswith(b";"))


def commands_for(name: str, file: Path, args: argparse.Namespace) -> dict[str, list[str]]:
    commands = {"Ordeal": [args.checker, "check", str(file)]}
    if name == IN_EVERY_FORMAT:
        write_edn(args.checker, file, file.with_suffix(".edn"))
        write_csv(file, file.with_suffix(".csv"))
        commands["Ordeal, EDN"] = [args.checker, "check", str(file.with_suffix(".edn"))]
        commands["Ordeal, CSV"] = [args.checker, "check", str(file.with_suffix(".csv"))]
    if name != "list-append" and args.porcupine_rust:
        commands["porcupine-rust"] = [args.porcupine_rust, str(file), str(LIMIT)]
    if name == "list-append" and args.adya:
        events = file.with_name("events.jsonl")
        with file.open("rb") as lines, events.open("wb") as output:
            lines.readline()
            output.writelines(lines)
        commands["adya"] = [args.adya, "check", "-m", name, "-c", "strict-serializable", str(events)]
    return commands


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checker")
    parser.add_argument("--porcupine-rust", metavar="DRIVER")
    parser.add_argument("--adya", metavar="ADYA")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("names", nargs="*", default=[""], metavar="NAME")
    args = parser.parse_intermixed_args()
    for name, flags in HISTORIES.items():
        if not any(part in name for part in args.names):
            continue
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "history.jsonl")
            subprocess.run([args.checker, "generate", f"--seed={args.seed}", *flags.split(), file], check=True)
            commands = commands_for(name, file, args)
            rounds = [{who: measure(command) for who, command in commands.items()} for _ in range(ROUNDS)]
        print(name)
        for who in commands:
            print(f"    {who}: {summary([it[who] for it in rounds])}", flush=True)
        if {"legal", "illegal"} <= {run.verdict for it in rounds for run in it.values()}:
            sys.exit("the checkers disagree")


if __name__ == "__main__":
    main()

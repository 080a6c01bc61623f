#!/usr/bin/env python3
"""Prints the licence texts of the libraries that are linked into the programs, for the release archive."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

PROGRAMS = ["checker", "kvnode", "nemesis", "ordeal-drivers", "workloads"]
LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Where Debian and Ubuntu keep the notices and the licence of the C library, and where Fedora does.
GLIBC_FILES = [
    ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1"],
    ["/usr/share/licenses/glibc/LICENSES", "/usr/share/licenses/glibc/COPYING.LIB"],
]


def glibc_licence() -> str:
    for files in GLIBC_FILES:
        if all(Path(file).is_file() for file in files):
            return "\n".join(Path(file).read_text(encoding="utf-8") for file in files)
    sys.exit("ci/package/licences.py: cannot find the licence of the GNU C Library; add its files to GLIBC_FILES")


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], stdout=subprocess.PIPE, text=True, check=True).stdout


def main() -> None:
    selected = [f"--package={program}" for program in PROGRAMS]
    tree = cargo("tree", *selected, "--edges=normal,no-proc-macro", "--prefix=none")
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    metadata = json.loads(cargo("metadata", "--format-version=1"))
    packages = {f"{package['name']} v{package['version']}": package for package in metadata["packages"]}
    users: dict[str, list[str]] = defaultdict(list)
    users[glibc_licence()].append("GNU C Library")
    print("The programs link the GNU C Library (LGPL-2.1-or-later) and these crates, whose source is on crates.io:\n")
    for name, package in sorted(packages.items()):
        if name in linked and package["source"]:
            print(f"{name}: {package['license']}")
            for file in sorted(Path(package["manifest_path"]).parent.iterdir()):
                if file.is_file() and LICENCE_FILE.match(file.name):
                    users[file.read_text(encoding="utf-8", errors="replace").strip()].append(name)
    for text, names in users.items():
        print(f"\n======== {', '.join(names)}\n\n{text}")


if __name__ == "__main__":
    main()

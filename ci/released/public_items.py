#!/usr/bin/env python3
"""Fails if a public Rust item is neither released (api/items.txt) nor reviewed (ci/new-public-items.txt).

    ci/released/public_items.py

An item is a public path, or a method, constant, field or variant of a public type or trait, including those that are
`#[doc(hidden)]`. A hidden module named `internal` is not public API, and is left out.

The input is rustdoc's JSON output. rustdoc reads the dependencies' metadata that the gate's clippy command leaves
behind, so nothing is compiled after that command.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = dict[str, Any]

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
RELEASED = HERE / "api" / "items.txt"
REVIEWED = HERE.parent / "new-public-items.txt"
# A crate comes after those whose types it mentions.
CRATES = ["checker", "nemesis", "kvnode", "workloads"]
# The command of ci/check. With other arguments, cargo would check the workspace again.
CLIPPY = "clippy --workspace --all-targets --locked --message-format=json-render-diagnostics -- -D warnings".split()
PLACEHOLDER = "<why users need it>"


def only(tagged: Json | str) -> tuple[str, Any]:
    """The tag and the content of one of rustdoc's enums."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def output(command: list[str], env: dict[str, str] | None = None) -> str:
    done = subprocess.run(command, cwd=ROOT, env={**os.environ, **(env or {})}, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"cannot list the public items: `{' '.join(command[:3])}` failed; see above")
    return done.stdout


def documents() -> list[Json]:
    """rustdoc's JSON of each of CRATES."""
    libraries: dict[str, Json] = {}
    for message in map(json.loads, output(["cargo", *CLIPPY]).splitlines()):
        if message["reason"] != "compiler-artifact" or message["profile"]["test"]:
            continue
        # A library that build scripts or macros use is also compiled in full, perhaps with other features.
        is_checked = all(name.endswith(".rmeta") for name in message["filenames"])
        kinds = set(message["target"]["kind"])
        if "proc-macro" in kinds or (is_checked and kinds & {"lib", "rlib"}):
            libraries[message["package_id"]] = message
    host = output(["rustc", "--print", "host-tuple"]).strip()
    metadata = json.loads(output(["cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"]))
    packages = {each["name"]: each for each in metadata["packages"] if each["id"] in metadata["workspace_members"]}
    dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}

    def document(name: str) -> Json:
        package = packages[name]
        library = libraries[package["id"]]
        # JSON output is unstable, and RUSTC_BOOTSTRAP allows it.
        env = {
            "RUSTC_BOOTSTRAP": "1",
            "CARGO_PKG_VERSION": package["version"],
            "CARGO_MANIFEST_DIR": str(Path(package["manifest_path"]).parent),
        }
        command = ["rustdoc", library["target"]["src_path"], f"--crate-name={name}", f"--edition={package['edition']}"]
        command += ["-Zunstable-options", "--output-format=json", "--document-hidden-items", "--cap-lints=allow"]
        command += [f"-Ldependency={Path(library['filenames'][0]).parent}"]
        command += [f'--cfg=feature="{feature}"' for feature in library["features"]]
        for dependency in dependencies[package["id"]]:
            if dependency["pkg"] in libraries and any(each["kind"] is None for each in dependency["dep_kinds"]):
                command.append(f"--extern={dependency['name']}={libraries[dependency['pkg']]['filenames'][0]}")
        with tempfile.TemporaryDirectory() as folder:
            output([*command, f"--out-dir={folder}"], env)
            return dict(json.loads(Path(folder, f"{name}.json").read_text()))

    with ThreadPoolExecutor() as pool:
        return list(pool.map(document, CRATES))


@dataclass(frozen=True)
class Item:
    """A public item: all of its paths, the shortest first, and the names of its members."""

    paths: list[str]
    members: list[str]


def is_internal(path: str, item: Json) -> bool:
    """Whether this is a module for our own crates only."""
    return path.endswith("::internal") and "module" in item["inner"] and "doc(hidden)" in str(item["attrs"])


class Crate:
    """The public items in rustdoc's JSON of a crate."""

    def __init__(self, document: Json) -> None:
        self.index: dict[int, Json] = {int(key): item for key, item in document["index"].items()}
        self.name = self.index[document["root"]]["name"]
        paths = list(self.walk(self.index[document["root"]]))
        internal = tuple(f"{path}::" for path, item in paths if is_internal(path, item))
        self.public = [(path, item) for path, item in paths if not f"{path}::".startswith(internal)]
        self.named = {item["id"] for _, item in paths}

    def walk(self, root: Json) -> Iterator[tuple[str, Json]]:
        """Every public path with its item, the shortest first."""
        modules = deque([(root["name"], root)])
        while modules:
            prefix, module = modules.popleft()
            for item in (self.index[key] for key in module["inner"]["module"]["items"]):
                name = item["name"]
                if use := item["inner"].get("use"):
                    name = f"{{{use['source']}::*}}" if use["is_glob"] else use["name"]
                    item = self.index.get(use["id"], {"id": None, "inner": {"foreign": None}})
                    if use["is_glob"] and "module" in item["inner"]:
                        modules.append((prefix, item))
                        continue
                yield f"{prefix}::{name}", item
                if "module" in item["inner"]:
                    modules.append((f"{prefix}::{name}", item))

    def items(self) -> Iterator[Item]:
        paths = defaultdict(list)
        for path, item in self.public:
            if item["id"] is None:
                yield Item([path], [])
            else:
                paths[item["id"]].append(path)
        # Users can reach some types through a field or a result although no path leads to them.
        for key, item in self.index.items():
            is_type = only(item["inner"])[0] in ("struct", "enum", "trait")
            if is_type and key not in self.named and item["crate_id"] == 0:
                paths[key].append(f"{self.name}::_::{item['name']}")
        for key, named in paths.items():
            yield Item(named, sorted(set(self.members(self.index[key]))))

    def members(self, item: Json) -> Iterator[str]:
        kind, inner = only(item["inner"])
        if kind == "trait":
            yield from self.names(inner["items"])
        elif kind == "struct":
            yield from self.fields(inner["kind"])
        elif kind == "enum":
            for variant in (self.index[key] for key in inner["variants"]):
                yield variant["name"]
                # The fields of any other variant cannot change once it is released.
                if "non_exhaustive" in variant["attrs"]:
                    fields = self.fields(variant["inner"]["variant"]["kind"])
                    yield from (f"{variant['name']}::{name}" for name in fields)
        if kind in ("struct", "enum", "union"):
            for impl in (self.index[key]["inner"]["impl"] for key in inner["impls"]):
                if impl["trait"] is None:
                    yield from self.names(impl["items"])

    def fields(self, shape: Json | str) -> Iterator[str]:
        kind, content = only(shape)
        return self.names([] if content is None else content if kind == "tuple" else content["fields"])

    def names(self, keys: Iterable[int | None]) -> Iterator[str]:
        """The names of those items that rustdoc has not stripped as private."""
        return (self.index[key]["name"] for key in keys if key is not None and key in self.index)


def all_items(crates: Iterable[Json]) -> list[Item]:
    return [item for document in crates for item in Crate(document).items()]


def entries(text: str) -> list[list[str]]:
    """The words of each line that is neither empty nor a comment."""
    return [line.split() for line in text.splitlines() if line.strip() and not line.startswith("#")]


def record_items(crates: Iterable[Json]) -> None:
    """Lists every public item as released, and empties the reviewed list."""
    lines = []
    for item in all_items(crates):
        lines += [" ".join([item.paths[0], *item.members]), *item.paths[1:]]
    head = "# Each public path of the last release, with its members. Written by record_api.py; do not edit."
    RELEASED.write_text("\n".join([head, *sorted(lines), ""]))
    REVIEWED.write_text("".join(line for line in REVIEWED.read_text().splitlines(True) if line.startswith("#")))


def problems(items: list[Item], released: str, reviewed: str) -> list[str]:
    """What is wrong with the reviewed list: a message for each kind of problem, followed by its lines."""
    known = {name for path, *members in entries(released) for name in [path, *(f"{path}::{m}" for m in members)]}
    reasons = {name: " ".join(words) for name, *words in entries(reviewed)}
    # A member may be listed under any path of its type.
    names = [[path] for item in items for path in item.paths]
    names += [[f"{path}::{member}" for path in item.paths] for item in items for member in item.members]
    new = [aliases for aliases in names if known.isdisjoint(aliases)]
    file = REVIEWED.relative_to(ROOT)
    found = {
        f"These public items are new, and a release freezes them. Make them private, or add these lines to {file}:": {
            f"{aliases[0]}  {PLACEHOLDER}" for aliases in new if reasons.keys().isdisjoint(aliases)
        },
        f"These lines of {file} need a reason after the item:": {
            name for name, reason in reasons.items() if reason in ("", PLACEHOLDER)
        },
        f"These items are released or not public; remove them from {file}:": set(reasons).difference(*new),
    }
    return ["\n".join([message, "", *sorted(lines), ""]) for message, lines in found.items() if lines]


def main() -> None:
    items = all_items(documents())
    reviewed = REVIEWED.read_text()
    if found := problems(items, RELEASED.read_text(), reviewed):
        sys.exit("\n".join(found))
    count = sum(len(item.paths) + len(item.members) for item in items)
    print(f"{count} public paths and members, of which {len(entries(reviewed))} are new and reviewed")


if __name__ == "__main__":
    main()

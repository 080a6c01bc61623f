#!/usr/bin/env -S python3 -B
"""Records the public Rust API of this checkout in api/, as code that uses every item of it.

    ci/released/record_api.py RELEASE

Run it at a release, and only then. Each crate's integration tests compile all of its records, so the compiler decides
whether a program written against any release still builds. Moved items and type aliases pass; a changed signature, a
lost trait, or a new field, variant or required method does not. A record leaves out what the earlier ones have.

The input is rustdoc's JSON output, as Rust 1.95 writes it. The record itself is ordinary, stable Rust.
"""

import argparse
import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from public_items import CRATES, HERE, Crate, Json, documents, only, record_items

# Traits that rustdoc lists and stable Rust cannot name.
UNSTABLE = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}
# rustdoc names a foreign item by the module that defines it, which is often private. These modules export the items
# that are defined in or below them. Any other item is in `std::MODULE` or at the root of its crate.
PUBLIC = """
    http::request hyper::body nix::errno nix::sys::signal nix::unistd object_store::client openraft::errors
    openraft::network::v2 openraft::raft openraft::storage openraft::type_config::alias serde_core::de
    core::sync::atomic std::os::fd std::sync::mpsc tokio::io tokio::net tokio::runtime tokio::sync
    tokio::sync::broadcast tokio::sync::mpsc tokio::sync::oneshot tokio::sync::watch tokio::time
    tokio_rustls::client tokio_rustls::server
""".split()
# Exceptions to that rule, by defining path.
MOVED = {
    "tokio::runtime::task::join::JoinHandle": "tokio::task::JoinHandle",
    "tokio_rustls::client::TlsConnector": "tokio_rustls::TlsConnector",
    "tokio_rustls::server::TlsAcceptor": "tokio_rustls::TlsAcceptor",
}
# Crates that we reach through another one.
FACADES = {
    "alloc": "std",
    "clap_builder": "clap",
    "core": "std",
    "futures_core": "futures_util",
    "http": "hyper::http",
    "http_body": "hyper::body",
    "openraft_rt_tokio": "openraft::impls",
    "rand_core": "rand",
    "rustls_pki_types": "rustls::pki_types",
    "serde_core": "serde",
}


def exported(path: list[str]) -> str:
    """The public path of an item of the standard library or a dependency."""
    crate, *modules, name = path
    listed = [n for n in range(len(modules) + 1) if "::".join([crate, *modules[:n]]) in PUBLIC]
    facade = FACADES.get(crate, crate)
    depth = max(listed, default=int(facade == "std"))
    return MOVED.get("::".join(path)) or "::".join([facade, *modules[:depth], name])


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


def tupled(parts: Iterable[str]) -> str:
    listed = list(parts)
    return f"({listed[0]},)" if len(listed) == 1 else f"({', '.join(listed)})"


class UnnameableError(Exception):
    """A public signature mentions a type that no public path leads to."""


@dataclass(frozen=True)
class Printer:
    """Prints rustdoc's types as Rust."""

    # The public path of every item that has one, by rustdoc's id.
    paths: dict[int, str]
    # What `Self` and an elided lifetime stand for.
    this: str = "Self"
    elided: str = "'_"

    def type(self, node: Json) -> str:
        match only(node):
            case "resolved_path", path:
                return self.path(path)
            case "generic", name:
                return self.this if name == "Self" else str(name)
            case "primitive", name:
                return "!" if name == "never" else str(name)
            case "tuple", parts:
                return tupled(map(self.type, parts))
            case "slice", element:
                return f"[{self.type(element)}]"
            case "array", array:
                return f"[{self.type(array['type'])}; {array['len']}]"
            case "borrowed_ref", reference:
                lifetime = self.lifetime(reference["lifetime"])
                target = self.type(reference["type"])
                if only(reference["type"])[0] in ("dyn_trait", "impl_trait"):
                    target = f"({target})"
                return "&" + f"{lifetime} " * (lifetime != "'_") + "mut " * bool(reference["is_mutable"]) + target
            case "impl_trait", bounds:
                return f"impl {self.bounds(bounds)}"
            case "dyn_trait", dyn:
                lifetime_bound = [self.lifetime(dyn["lifetime"])] if dyn["lifetime"] else []
                return "dyn " + " + ".join([*map(self.trait, dyn["traits"]), *lifetime_bound])
            case "function_pointer", pointer:
                inputs = [kind for _, kind in pointer["sig"]["inputs"]]
                return self.binder(pointer) + "fn" + self.call(inputs, pointer["sig"]["output"])
            case "qualified_path", path:
                owner, name = self.type(path["self_type"]), path["name"] + self.arguments(path["args"])
                # Of `T::Item`, rustdoc gives the trait without its arguments.
                is_parameter = path["self_type"].get("generic", "Self") != "Self"
                if not path["trait"] or (is_parameter and not path["trait"]["path"]):
                    return f"{owner}::{name}"
                return f"<{owner} as {self.path(path['trait'])}>::{name}"
        raise NotImplementedError(f"cannot print the type {node}")

    def lifetime(self, name: str | None) -> str:
        return self.elided if name in (None, "'_") else str(name)

    def path(self, path: Json) -> str:
        if path["id"] not in self.paths:
            raise UnnameableError(path["path"])
        return self.paths[path["id"]] + self.arguments(path["args"])

    def call(self, inputs: list[Json], output: Json | None) -> str:
        # Elided lifetimes in here belong to this signature.
        inner = replace(self, elided="'_")
        return f"({', '.join(map(inner.type, inputs))})" + (f" -> {inner.type(output)}" if output else "")

    def arguments(self, node: Json | None) -> str:
        if node is None:
            return ""
        kind, content = only(node)
        if kind == "parenthesized":
            return self.call(content["inputs"], content["output"])
        parts = []
        for kind, value in map(only, content["args"]):
            parts.append(
                self.type(value) if kind == "type" else self.lifetime(value) if kind == "lifetime" else value["expr"]
            )
        for constraint in content["constraints"]:
            kind, value = only(constraint["binding"])
            rest = f" = {self.type(value['type'])}" if kind == "equality" else f": {self.bounds(value)}"
            parts.append(constraint["name"] + rest)
        return angled(parts)

    def binder(self, node: Json) -> str:
        names = angled(parameter["name"] for parameter in node["generic_params"])
        return f"for{names} " if names else ""

    def trait(self, bound: Json) -> str:
        return self.binder(bound) + "?" * (bound.get("modifier") == "maybe") + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for kind, value in map(only, bounds):
            if kind == "use":
                parts.append(f"use<{', '.join(only(captured)[1] for captured in value)}>")
            else:
                parts.append(self.trait(value) if kind == "trait_bound" else self.lifetime(value))
        return " + ".join(parts)

    def generics(self, scopes: list[Json], more: Iterable[str] = ()) -> tuple[str, str]:
        """The parameter list and the where clause of several scopes together."""
        declared, predicates = list(more), []
        for scope in scopes:
            for parameter in explicit(scope):
                name, (kind, value) = parameter["name"], only(parameter["kind"])
                if kind == "const":
                    name, bounds = f"const {name}", self.type(value["type"])
                else:
                    bounds = " + ".join(value["outlives"]) if kind == "lifetime" else self.bounds(value["bounds"])
                declared.append(f"{name}: {bounds}" if bounds else name)
            for kind, value in map(only, scope["where_predicates"]):
                if kind == "lifetime_predicate":
                    predicates.append(f"{value['lifetime']}: {' + '.join(value['outlives'])}")
                else:
                    predicates.append(f"{self.binder(value)}{self.type(value['type'])}: {self.bounds(value['bounds'])}")
        declared.sort(key=lambda parameter: not parameter.startswith("'"))
        return angled(declared), " where " + ", ".join(predicates) if predicates else ""


def explicit(generics: Json) -> list[Json]:
    """The parameters that are written out, unlike those that `impl Trait` arguments stand for."""
    return [each for each in generics["params"] if not only(each["kind"])[1].get("is_synthetic")]


def unnumbered(line: str) -> str:
    return re.sub(r"\b(f|Impl)\d+\b", r"\1", line)


class Earlier:
    """What the records of earlier releases already require of one crate."""

    def __init__(self, records: Iterable[str]) -> None:
        self.lines = {unnumbered(line) for record in records for line in record.splitlines()}
        uses = (line for line in self.lines if not line.startswith("use "))
        self.paths = {path for line in uses for path in re.findall(r"\w+(?:::\w+)+", line)}


class Recorder:
    """Writes the code that uses the public items of one crate."""

    def __init__(self, document: Json, ours: dict[tuple[str, ...], str], earlier: Earlier) -> None:
        """`ours` maps the defining paths of our crates' items to public ones, and gains those of this crate."""
        crate = Crate(document)
        self.index, self.public, self.earlier = crate.index, crate.public, earlier
        paths: dict[int, str] = {}
        # An item keeps the path that the earlier records use, so that its lines can be compared with theirs.
        for path, item in sorted(self.public, key=lambda entry: entry[0] not in earlier.paths):
            paths.setdefault(item["id"], path)
        for key, summary in document["paths"].items():
            defined = tuple(summary["path"])
            if int(key) in paths:
                ours[defined] = paths[int(key)]
            elif defined in ours:
                paths[int(key)] = ours[defined]
            elif defined[0] not in CRATES and len(defined) > 1 and summary["kind"] != "module":
                paths[int(key)] = exported(summary["path"])
        self.printer = Printer(paths)
        self.count = 0

    def lines(self) -> Iterator[str]:
        for path, item in sorted(self.public, key=lambda entry: entry[0]):
            kind, inner = only(item["inner"])
            first = self.printer.paths[item["id"]] == path and item["id"] is not None
            match kind if first else "another path":
                case "function":
                    yield self.caller(path, inner, self.printer, [])
                case "constant":
                    yield f"const _: {self.printer.type(inner['type'])} = {path};"
                case "static":
                    yield f"const _: *const {self.printer.type(inner['type'])} = &raw const {path};"
                case "type_alias":
                    value = f"v: {self.applied(path, inner)}"
                    try:
                        yield self.function([inner["generics"]], value, self.printer.type(inner["type"]), "v")
                    except UnnameableError:
                        yield f"use {path} as _;"
                case "struct" | "enum":
                    yield self.shape(path, item)
                    yield from self.impls(inner)
                case "trait":
                    yield from self.trait(path, inner)
                case _:
                    yield f"use {path} as _;"

    def function(self, scopes: list[Json], inputs: str, output: str, body: str, more: Iterable[str] = ()) -> str:
        self.count += 1
        parameters, where = self.printer.generics(scopes, more)
        return f"fn f{self.count}{parameters}({inputs}){' -> ' * bool(output)}{output}{where} {{ {body} }}"

    @staticmethod
    def applied(path: str, inner: Json) -> str:
        return path + angled(parameter["name"] for parameter in inner["generics"]["params"])

    def destructure(self, path: str, shape: Json | str, closed: bool, printer: Printer) -> str:
        """A match arm that requires the public fields of a struct or variant, and no others if it is `closed`."""
        kind, content = only(shape)
        ids = [] if content is None else content if kind == "tuple" else content["fields"]
        patterns, reads = [], ""
        for n, field in ((n, self.index[key]) for n, key in enumerate(ids) if key is not None):
            name = "r#type" if field["name"] == "type" else field["name"]
            patterns.append(f"{name}: a{n}")
            # A raw pointer, because a reference would also accept a box of the type.
            with suppress(UnnameableError):
                reads += f" let _: *const {printer.type(field['inner']['struct_field'])} = &raw const *a{n};"
        if not closed or None in ids or (isinstance(content, dict) and content["has_stripped_fields"]):
            patterns.append("..")
        return f"{path} {{ {', '.join(patterns)} }} => {{{reads} }}"

    def shape(self, path: str, item: Json) -> str:
        """A match that requires the fields of a struct, or the variants of an enum."""
        kind, inner = only(item["inner"])
        printer = replace(self.printer, this=self.applied(path, inner))
        closed = "non_exhaustive" not in item["attrs"]
        if kind == "struct":
            arms = [self.destructure(path, inner["kind"], closed, printer)]
        else:
            arms = []
            for variant in (self.index[key] for key in inner["variants"]):
                name, fields = f"{path}::{variant['name']}", variant["inner"]["variant"]["kind"]
                arms.append(self.destructure(name, fields, "non_exhaustive" not in variant["attrs"], printer))
            if not closed or inner["has_stripped_variants"]:
                arms.append("_ => {}")
        return self.function([inner["generics"]], f"v: &{printer.this}", "", f"match v {{ {' '.join(arms)} }}")

    def impls(self, inner: Json) -> Iterator[str]:
        """Calls of a type's methods, and the traits that it implements."""
        traits: dict[tuple[str, str], list[str]] = defaultdict(list)
        for impl in (self.index[key]["inner"]["impl"] for key in inner["impls"]):
            if impl["blanket_impl"] or impl["is_negative"]:
                continue
            printer = replace(self.printer, elided="'i")
            this = printer.type(impl["for"])
            items = [self.index[key] for key in impl["items"] if key in self.index]
            if impl["trait"] is None:
                for item in items:
                    yield self.associated(f"<{this}>", item, replace(self.printer, this=this), [impl["generics"]])
            elif impl["trait"]["path"].split("::")[-1] not in UNSTABLE:
                printer = replace(printer, this=this)
                try:
                    bound = printer.path(impl["trait"])
                    printer.generics([impl["generics"]])
                except UnnameableError:
                    continue
                generics = impl["generics"]
                if impl["is_synthetic"]:
                    # rustdoc leaves the type's own bounds out of an auto trait's.
                    predicates = inner["generics"]["where_predicates"] + generics["where_predicates"]
                    if "?" not in printer.generics([generics])[1]:
                        generics = {**inner["generics"], "where_predicates": predicates}
                if bound == "serde::Deserialize<'de>" and len(generics["params"]) == 1:
                    bound, generics = "serde::de::DeserializeOwned", {"params": [], "where_predicates": []}
                traits[this, json.dumps(generics, sort_keys=True)].append(bound)
        for (this, scope), bounds in traits.items():
            output = "impl " + " + ".join(bounds)
            yield self.function([json.loads(scope)], f"v: {this}", output, "v", ["'i"] * ("'i" in this + output))

    def associated(self, owner: str, item: Json, printer: Printer, scopes: list[Json], more: Iterable[str] = ()) -> str:
        kind, inner = only(item["inner"])
        path = f"{owner}::{item['name']}"
        more = [*more, *["'i"] * ("'i" in printer.this)]
        if kind == "function":
            return self.caller(path, inner, printer, scopes, more)
        if kind == "assoc_const":
            return self.function(scopes, "", replace(printer, elided="'static").type(inner["type"]), path, more)
        return self.function(scopes, f"_: &{path}", "", "", more)

    def caller(self, path: str, inner: Json, printer: Printer, scopes: list[Json], more: Iterable[str] = ()) -> str:
        """A function with the same signature that calls this one."""
        inputs, output, header = inner["sig"]["inputs"], inner["sig"]["output"], inner["header"]
        # Elided lifetimes of a method's result are those of its receiver.
        borrows = bool(inputs) and inputs[0][0] == "self" and "borrowed_ref" in inputs[0][1]
        receiver = replace(printer, elided="'s") if borrows else printer
        self.count += 1
        try:
            types = [(receiver if n == 0 else printer).type(kind) for n, (_, kind) in enumerate(inputs)]
            result = f" -> {receiver.type(output)}" if output else ""
            parameters, where = printer.generics([*scopes, inner["generics"]], [*more, *["'s"] * borrows])
        except UnnameableError:
            implementor = angled(each for each in more if each.startswith("Z:"))
            return f"fn f{self.count}{implementor}() {{ let _ = {path}; }}"
        named = angled(each["name"] for each in explicit(inner["generics"]) if "lifetime" not in each["kind"])
        call = f"{path}{'::' * bool(named)}{named}({', '.join(f'a{n}' for n in range(len(inputs)))})"
        prefix = "".join(f"{word} " for word in ("const", "async", "unsafe") if header[f"is_{word}"])
        arguments = ", ".join(f"a{n}: {kind}" for n, kind in enumerate(types))
        body = call + ".await" * header["is_async"]
        return f"{prefix}fn f{self.count}{parameters}({arguments}){result}{where} {{ {body} }}"

    def trait(self, path: str, inner: Json) -> Iterator[str]:
        """Calls of a trait's methods, and an implementation with only the items that are required."""
        bound, scopes, required = self.applied(path, inner), [inner["generics"]], []
        for item in (self.index[key] for key in inner["items"]):
            yield self.associated(f"<Z as {bound}>", item, replace(self.printer, this="Z"), scopes, [f"Z: {bound}"])
            name, (kind, content) = item["name"], only(item["inner"])
            if kind == "assoc_type":
                required.append(f"type {name} = <Z as {bound}>::{name};")
            elif kind == "assoc_const" and content["value"] is None:
                required.append(f"const {name}: {self.printer.type(content['type'])} = <Z as {bound}>::{name};")
            elif kind == "function" and not content["has_body"]:
                required.append(self.method(name, content))
        self.count += 1
        wrapper = f"Impl{self.count}<Z>"
        parameters, _ = self.printer.generics(scopes, [f"Z: {bound}"])
        supertraits = f" where Self: {self.printer.bounds(inner['bounds'])}" if inner["bounds"] else ""
        yield f"struct {wrapper}(Z); impl{parameters} {bound} for {wrapper}{supertraits} {{ {' '.join(required)} }}"
        if inner["is_dyn_compatible"] and not any(line.startswith("type ") for line in required):
            yield self.function(scopes, f"_: &dyn {bound}", "", "")

    def method(self, name: str, inner: Json) -> str:
        parameters, where = self.printer.generics([inner["generics"]])
        inputs = ", ".join(
            f"{'self' if argument == 'self' else '_'}: {self.printer.type(kind)}"
            for argument, kind in inner["sig"]["inputs"]
        )
        output = f" -> {self.printer.type(inner['sig']['output'])}" if inner["sig"]["output"] else ""
        body = "async { loop {} }" if output.startswith(" -> impl std::future::Future") else "loop {}"
        return f"{'async ' * inner['header']['is_async']}fn {name}{parameters}({inputs}){output}{where} {{ {body} }}"


def main() -> None:
    parser = argparse.ArgumentParser(description="Records the public Rust API of this checkout as released.")
    parser.add_argument("release", help="the release's name, such as its abbreviated commit hash")
    folder = HERE / "api" / parser.parse_args().release
    ours: dict[tuple[str, ...], str] = {}
    crates = documents()
    folder.mkdir(exist_ok=True)
    for name, document in zip(CRATES, crates, strict=True):
        record = folder / f"{name}.rs"
        others = [path for path in folder.parent.glob(f"*/{name}.rs") if path != record]
        earlier = Earlier(path.read_text() for path in others)
        head = [
            f"//! Uses the public items of `{name}` at {folder.name} that no earlier record uses in the same way.",
            "//! Written by ci/released/record_api.py; do not edit.",
            "#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]",
        ]
        lines = [line for line in Recorder(document, ours, earlier).lines() if unnumbered(line) not in earlier.lines]
        record.write_text("\n".join([*head, *lines, ""]))
        index = [
            f"//! The records of the released `{name}`. If one does not compile, a change has broken users' programs:",
            "//! see docs/compatibility.md. Written by ci/released/record_api.py; do not edit.",
        ]
        for release in sorted(path.parent.name for path in [*others, record]):
            index += [f'#[path = "{release}/{name}.rs"]', f"mod at_{re.sub(r'[^0-9a-z]', '_', release)};"]
        (folder.parent / f"{name}.rs").write_text("\n".join([*index, ""]))
    record_items(crates)


if __name__ == "__main__":
    main()

"""Installs versions of stores side by side, from Debian, conda-forge, PyPI or crates.io. Needs no root."""

import fcntl
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
MIRROR = os.environ.get("DEBIAN_MIRROR", "http://deb.debian.org")
SUITES = {
    "debian11": ["debian bullseye"],
    "debian12": ["debian bookworm", "debian-security bookworm-security"],
    "debian13": ["debian trixie", "debian-security trixie-security"],
    "testing": ["debian testing"],
}
DEBIAN_PROGRAMS = ("usr/bin", "usr/sbin", "usr/lib/postgresql/*/bin")
MODULES = "usr/lib/python3/dist-packages"
# Written last, so a folder without it is an interrupted installation.
VERSIONS = "versions.txt"


class InstallError(Exception):
    pass


@dataclass(frozen=True)
class Build:
    """A source and its packages, written as `conda etcd=3.4.16`. The first package is the store."""

    source: str
    packages: tuple[str, ...]

    @staticmethod
    def parse(text: str) -> "Build":
        source, *packages = text.split() or [""]
        if source not in ("conda", "pypi", "cargo", *SUITES) or not packages:
            raise InstallError(f"`{text}` must be one of conda, pypi, cargo, {', '.join(SUITES)}, followed by packages")
        return Build(source, tuple(packages))

    def __str__(self) -> str:
        return " ".join((self.source, *self.packages))

    @property
    def name(self) -> str:
        return re.sub(r"[^\w.]+", "-", str(self).replace("*", "")).strip("-")


@dataclass(frozen=True)
class Installed:
    folder: Path

    @property
    def version(self) -> str:
        """The store's package and version, as in `etcd 3.4.16`."""
        return (self.folder / VERSIONS).read_text().splitlines()[0]

    def environment(self, jars: tuple[str, ...]) -> dict[str, str]:
        """The environment in which this version's programs, Python modules and Java archives come first."""
        folders = [str(folder) for pattern in ("bin", *DEBIAN_PROGRAMS) for folder in self.folder.glob(pattern)]
        classpath = os.pathsep.join(str(self.folder / "usr/share/java" / jar) for jar in jars)
        env = {**os.environ, "CLASSPATH": classpath, "PATH": os.pathsep.join([*folders, os.environ["PATH"]])}
        if (self.folder / MODULES).exists():
            env["PYTHONPATH"] = str(self.folder / MODULES)
            env["LD_LIBRARY_PATH"] = os.pathsep.join(map(str, self.folder.glob("usr/lib/*-gnu")))
        return env


def output_of(*command: str | Path, cwd: Path | None = None) -> str:
    if shutil.which(command[0]) is None:
        raise InstallError(f"{command[0]} is not on PATH; install it")
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if done.returncode != 0:
        raise InstallError(f"`{' '.join(map(str, command))}` failed:\n{(done.stdout + done.stderr).strip()[-1500:]}")
    return done.stdout


def from_conda(build: Build, folder: Path) -> list[str]:
    output_of(
        "micromamba", "create", "-y", "-q", "-p", folder, "--override-channels", "-c", "conda-forge", *build.packages
    )
    installed = dict(record.stem.rsplit("-", 2)[:2] for record in (folder / "conda-meta").glob("*.json"))
    return [f"{name} {installed[name]}" for name in (re.split("[=<>]", package)[0] for package in build.packages)]


def from_pypi(build: Build, folder: Path) -> list[str]:
    output_of("python3", "-m", "pip", "install", "--only-binary=:all:", "--target", folder / MODULES, *build.packages)
    return [package.replace("==", " ") for package in build.packages]


def from_cargo(build: Build, folder: Path) -> list[str]:
    """Builds crash/NAME_client.rs against the library NAME=VERSION, as the program NAME-client."""
    name, _, version = build.packages[0].partition("=")
    with tempfile.TemporaryDirectory() as project:
        shutil.copy(Path(__file__).parent / f"crash/{name}_client.rs", f"{project}/main.rs")
        Path(project, "Cargo.toml").write_text(
            f'package = {{ name = "{name}-client", edition = "2024" }}\n'
            f'bin = [{{ name = "{name}-client", path = "main.rs" }}]\n'
            f'dependencies = {{ {name} = "={version}", serde_json = "1" }}\n'
            "profile.dev = { debug = false, debug-assertions = false }\n"
        )
        output_of("cargo", "install", "--debug", "--path", project, "--root", folder)
    return [f"{name} {version}"]


def from_debian(build: Build, folder: Path) -> list[str]:
    """Unpacks the named packages, and the libraries that their programs need."""
    apt = folder.parent / f"apt-{build.source}"
    (apt / "lists/partial").mkdir(parents=True, exist_ok=True)
    lines = [f"deb [signed-by={KEYRING}] {MIRROR}/{suite} main\n" for suite in SUITES[build.source]]
    (apt / "sources.list").write_text("".join(lines))
    options = {
        "Dir::Etc::SourceList": apt / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::State::Lists": apt / "lists",
        "Dir::State::status": os.devnull,
        "Dir::Cache": apt,
        "Acquire::Languages": "none",
    }
    apt_get = ["apt-get", "-qq", *(f"-o{name}={value}" for name, value in options.items())]
    output_of(*apt_get, "--error-on=any", "update")
    versions = [version for package in build.packages for version in unpack(apt_get, [package], folder)]
    programs = [path for pattern in DEBIAN_PROGRAMS for path in folder.glob(f"{pattern}/*")]
    if wrapped := [program for program in programs if needs_libraries(program, build.source)]:
        plan = output_of(*apt_get, "install", "--simulate", "--no-install-recommends", *build.packages)
        unpack(apt_get, re.findall(r"^Inst (z?lib\S+)", plan, re.MULTILINE), folder)
        for program in wrapped:
            wrap(program, folder)
    return versions


def unpack(apt_get: list[str], packages: list[str], folder: Path) -> list[str]:
    with tempfile.TemporaryDirectory() as download:
        output_of(*apt_get, "download", *packages, cwd=Path(download))
        archives = sorted(Path(download).glob("*.deb"))
        for archive in archives:
            output_of("dpkg-deb", "--extract", archive, folder)
        return [output_of("dpkg-deb", "--show", "--showformat=${Package} ${Version}", it) for it in archives]


def needs_libraries(program: Path, source: str) -> bool:
    """A newer release gets its own libraries even if the machine's load: one may be the store, as libdqlite is."""
    done = subprocess.run(["ldd", program], capture_output=True, text=True, env={**os.environ, "LC_ALL": "C"})
    others = set(re.findall(r"(\S+?)\.so\S* =>", done.stdout)) - {"libc", "libpthread", "libresolv"}
    is_newer = source != "debian12" and bool(others)
    return done.returncode == 0 and (is_newer or "not found" in done.stdout + done.stderr)


def wrap(program: Path, folder: Path) -> None:
    """Writes a script to `bin` that runs `program` with the loader and the libraries in `folder`."""
    loader = next(folder.glob("**/*-linux-gnu/ld-linux*.so.*"))
    libraries = ":".join(str(path) for pattern in ("lib/*-gnu", "usr/lib/*-gnu") for path in folder.glob(pattern))
    script = folder / "bin" / program.name
    script.parent.mkdir(exist_ok=True)
    command = shlex.join([str(loader), "--library-path", libraries, str(program)])
    script.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    script.chmod(0o755)


def install(build: Build, cache: Path) -> Installed:
    """Installs `build` below `cache`, unless it is there."""
    folder = cache / build.name
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / f".{build.source}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / VERSIONS).exists():
            shutil.rmtree(folder, ignore_errors=True)
            sources = {"conda": from_conda, "pypi": from_pypi, "cargo": from_cargo}
            versions = sources.get(build.source, from_debian)(build, folder)
            (folder / VERSIONS).write_text("\n".join(versions) + "\n")
    return Installed(folder)

"""The rows of controls.toml, with the verdicts that the installed versions of their stores must get."""

import re
import shutil
import subprocess
import tomllib
from pathlib import Path

from .findings import Json

TABLE = tomllib.loads(Path(__file__).with_name("controls.toml").read_text())


def parse_version(text: str) -> tuple[int, ...]:
    """The first `1.2.3` in a text such as `nats-server: v2.9.10`. Empty if there is none."""
    match = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    return tuple(map(int, match.groups())) if match else ()


def is_affected(bug: Json) -> bool | None:
    """Whether the store on PATH has this bug. None if its version is unknown."""
    if "program" not in bug:
        return True
    if not shutil.which(bug["program"]):
        return None
    done = subprocess.run([bug["program"], "--version"], capture_output=True, text=True, check=False)
    if not (version := parse_version(done.stdout)):
        return None
    return any(parse_version(first) <= version < parse_version(fixed) for first, fixed in bug["affected"])


def fields_of(name: str) -> Json:
    """The row's fields, as in rows.toml. Only a row that must be invalid has a signature."""
    fields: Json = dict(TABLE["row"][name])
    is_invalid, accepted = fields["expected"] == "invalid", r'"violation":\s*\{'
    if bug := next((it for it in TABLE["bug"] if name in it["rows"]), None):
        affected, anomalies = is_affected(bug), "|".join(bug["anomalies"])
        is_invalid = bool(affected and bug["reliable"])
        accepted += rf'|"signature":\s*"({anomalies})\b'
        if not is_invalid and affected is not False:
            fields["known_bugs"] = [f"{anomalies}={bug['report']}"]
    return fields | {"signature": {"results": accepted}, "share": 1} if is_invalid else fields

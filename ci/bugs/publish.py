"""Writes the results of a suite into its part of the evidence page."""

from math import inf
from pathlib import Path

from .score import Score, bug_table, summary, verdicts
from .searches import BUILDS, Search

SUITES = ("published", "planted", "raft")
END = "<!-- End of the written part. -->"


def begin(suite: str) -> str:
    return f"<!-- `ci/score {suite} --publish` writes the following. -->"


def builds(searches: list[Search]) -> set[str]:
    """The digests of the programs that have produced these searches' results."""
    return {digest for it in searches for file in it.folder.glob(BUILDS) for digest in file.read_text().split()}


def bug_list(scores: list[Score], budget_s: int) -> str:
    """A short form of `bug_table`, for bugs in our own stores."""
    bugs = [it for it in scores if it.row.affected]
    lines = [f"With a budget of {budget_s} s for each search: {summary([it.seconds for it in bugs])}."]
    if found := [it for it in bugs if it.seconds < inf]:
        slowest = max(found, key=lambda it: it.seconds)
        lines.append(f"The slowest is `{slowest.row.name}`, with {slowest.seconds:.0f} s.")
    for title, some in [
        ("Missed, or not run", [it for it in bugs if it not in found]),
        ("Missed by some seeds", [it for it in found if len(it.findings) < len(it.affected)]),
    ]:
        lines += [f"{title}: {', '.join(f'`{it.row.name}`' for it in some)}."] if some else []
    controls = [search for it in scores for search in it.control]
    return " ".join(lines + ([f"Controls: {verdicts(controls)}."] if controls else []))


def split(page: Path, suite: str) -> tuple[str, str] | None:
    """The text of `page` up to the suite's part, and after it. `None` if it has no such part."""
    before, mark, rest = (page.read_text() if page.is_file() else "").partition(begin(suite))
    return (before + mark, rest[rest.index(END) :]) if END in rest else None


def write(page: Path, suite: str, scores: list[Score], budget_s: int) -> None:
    if not (parts := split(page, suite)):
        raise OSError(f"{page} no longer has the line {begin(suite)}")
    text = (bug_table if suite == "published" else bug_list)(scores, budget_s)
    page.write_text(f"{parts[0]}\n\n{text}\n\n{parts[1]}")

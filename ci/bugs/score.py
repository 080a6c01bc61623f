"""Compares the results of searches with their rows, and prints Markdown tables."""

from collections import Counter
from math import inf
from statistics import median

from .findings import CANNOT_TELL
from .rows import TABLE, Row
from .searches import Search

# The families of the faults that stop a node's process.
CRASHES = ("kill", "restart", "crash-loop", "power-failure", "torn-write")
# The share of the findings whose anomaly must be one that their planted bug can cause.
NAMED_SHARE = 0.8


def table(heading: str, lines: list[list[str]]) -> str:
    rows = [[heading], ["---"] * (heading.count("|") + 1), *lines]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows) if lines else ""


def version(searches: list[Search]) -> str:
    installed = {file.read_text() for it in searches for file in it.folder.glob("version.txt")}
    builds = installed or {str(it.subject.build) for it in searches if it.subject.build}
    return ", ".join([*sorted(builds), *{f"`{it.subject.system}`" for it in searches if it.subject.system}]) or "-"


def verdicts(searches: list[Search]) -> str:
    """As in `2 valid, 1 unfinished`."""
    results = map(Search.result, searches)
    words = [it.verdict if it.is_finished or it.verdict in ("invalid", "not run") else "unfinished" for it in results]
    return ", ".join(f"{count} {word}" for word, count in Counter(words).items()) or "-"


class Score:
    """The results of one row."""

    def __init__(self, row: Row, searches: list[Search]) -> None:
        self.row = row
        self.affected = [it for it in searches if row in it.rows]
        self.control = [it for it in searches if (it.side, it.subject) == ("control", row.control)]
        firsts = [it.first_of(row) for it in self.affected]
        self.findings = list(filter(None, firsts))
        times = [it.seconds if it and not row.is_untraced else inf for it in firsts] or [inf]
        # Infinite unless most searches found the bug. With `--retry`, either of the two searches is enough.
        self.seconds = min(times) if any(it.args.retry for it in self.affected) else median(times)
        if row.share is not None:
            is_found = self.findings and len(self.findings) >= row.share * len(times)
            self.seconds = median(it.seconds for it in self.findings) if is_found else inf
        self.causes = [] if row.causes is None or row.is_untraced else self.findings
        self.wrong = [it for it in self.causes if it.cause not in (CANNOT_TELL, *(row.causes or ()))]

    def accepts(self, control: Search) -> bool:
        row, result = self.row, control.result()
        if control.method == "repeat":
            return result.verdict in ("valid", "invalid")
        if control.method == "guest" and result.verdict == "unknown":
            return 2 * sum(it.result().verdict == "valid" for it in self.control) > len(self.control)
        matching = [control.matches(row, it) for it in result.findings]
        if not row.affected:
            return all(matching) if matching else result.verdict == "valid"
        return row.is_untraced or not any(matching) and (result.verdict == "valid" or control.method == "crash")

    def has_failed(self) -> bool:
        is_missed = self.affected and self.seconds == inf and not self.row.is_known_miss
        differs = any(it.result().verdict == "not repeated" for it in self.affected)
        return bool(is_missed or differs or self.wrong or not all(map(self.accepts, self.control)))

    def cells(self) -> list[str]:
        row, control = self.row, [version(self.control), verdicts(self.control)]
        if not row.affected:
            return [row.name, *control, "; ".join(it.result().extent for it in self.control)]
        incomplete = [it for it in self.affected if not it.is_done() or it.result().verdict == "error"]
        found = f"{len(self.findings)} of {len(self.affected)}" + (f" ({verdicts(incomplete)})" if incomplete else "")
        found += ", not counted" if row.is_untraced else ""
        is_clean = row.affected.bug or row.affected.run or {it.result().verdict for it in self.control} == {"valid"}
        return [
            row.title + ("" if is_clean else " †"),
            "held out" if row.is_held_out else "tuning",
            version(self.affected),
            "not run" if all(it.result().verdict == "not run" for it in self.affected) else found,
            "-" if self.seconds == inf else f"{self.seconds:.0f} s",
            *control,
        ]


def summary(times: list[float]) -> str:
    found = [it for it in times if it < inf]
    return f"found {len(found)} of {len(times)}" + (f", in a median of {median(found):.0f} s" if found else "")


def bug_table(bugs: list[Score], budget_s: int) -> str:
    """Names no local files, so it can be published."""
    unmatched = TABLE["unmatched"] if {it.row.name for it in bugs} == set(TABLE["row"]) else {}
    text = table("bug | set | affected | found | median time | control | control's verdicts", [*map(Score.cells, bugs)])
    if "†" in text:
        text += "\n\n† No clean control: the row has none, or not every search in it was valid."
    text += f"\n\nWith a budget of {budget_s} s for each search, and with rows that were not run as misses:\n"
    text += f"\n- All bugs: {summary([it.seconds for it in bugs] + [inf] * len(unmatched))}."
    if held_out := [it.seconds for it in bugs if it.row.is_held_out]:
        text += f"\n- Of these, held out: {summary(held_out)}."
    if links := ", ".join(f"[{name}]({report})" for name, report in unmatched.items()):
        text += f"\n- Bugs that no signature identifies, and that count as misses: {links}."
    return text if bugs else ""


def fault_counts(hunts: list[Search]) -> tuple[float, str]:
    """The median number of faults that took effect in a hunt, also as text with that of the crashes among them."""
    faults = [Counter(it.result().faults) for it in hunts]
    total = median(it.total() for it in faults)
    return total, f"{total:g} ({median(sum(it[family] for family in CRASHES) for it in faults):g})"


def control_table(searches: list[Search]) -> str:
    """What the finished hunts in each control tested. A baseline is shown if it has finished the same seeds."""
    done = [it for it in searches if it.method == "hunt" and it.is_done() and it.result().verdict != "error"]
    lines, overall = [], Counter[str]()
    for subject in dict.fromkeys(it.subject for it in done if it.side == "control"):
        own, old = ([it for it in done if (it.side, it.subject) == (side, subject)] for side in ("control", "baseline"))
        scenarios = sum((Counter(it.result().scenarios) for it in own), Counter[str]())
        overall += scenarios
        faults, cell = fault_counts(own)
        before, old_cell = fault_counts(old) if [it.seed for it in old] == [it.seed for it in own] else (0, "-")
        counts = map(str, [subject.nodes, scenarios.total(), scenarios["valid_in_part"], scenarios["inconclusive"]])
        lines.append([version(own), *counts, cell, old_cell, f"{faults / before:.1f}" if before else "-"])
    heading = "control | nodes | scenarios | valid in part | inconclusive | faults (crashes) | baseline | ratio"
    share = f"Inconclusive scenarios in the controls: {overall['inconclusive']} of {overall.total()}."
    return f"{table(heading, lines)}\n\n{share}" if lines else ""


def causes(scores: list[Score]) -> str:
    """`cannot-tell` is neither right nor wrong."""
    right, wrong, undecided = [], [], []
    for score in scores:
        name, expected = score.row.name, score.row.causes or []
        right += [it.is_reduced for it in score.causes if it.cause in expected]
        wrong += [f"{name}: {it.cause}, not {' or '.join(expected) or CANNOT_TELL}" for it in score.wrong]
        undecided += [f"{name}: {CANNOT_TELL}" for it in score.causes if it.cause == CANNOT_TELL]
    reduced = f" ({sum(right)} only after a reduction)" if any(right) else ""
    counts = f"{len(right)} right{reduced}, {len(wrong)} wrong, {len(undecided)} cannot tell"
    total = len(right) + len(wrong) + len(undecided)
    return "\n- ".join([f"Causes of {total} findings: {counts}.", *wrong, *undecided]) if total else ""


def stories(scores: list[Score]) -> str:
    lines = [f"{score.row.name}: {it.story}: {it.folder}" for score in scores for it in score.findings if it.story]
    return "\n- ".join(["Stories of the missed writes:", *lines]) if lines else ""


def exit_code(searches: list[Search], has_failed: bool) -> int:
    if any(it.result().verdict == "error" for it in searches):
        return 255
    return int(has_failed) if all(map(Search.is_done, searches)) else 2


def report(
    scores: list[Score], searches: list[Search], all_rows: list[Row], budget_s: int, most_misses: int | None
) -> int:
    """Prints everything, and returns the exit code."""
    bugs = [it for it in scores if it.row.affected]
    valid = table("store | version | verdicts | tested", [it.cells() for it in scores if it not in bugs])
    parts = [bug_table(bugs, budget_s), valid, control_table(searches), causes(scores), stories(scores)]
    for side, title in [("control", "Findings in controls:"), ("affected", "Findings that may be other bugs:")]:
        others = [
            f"{it.subject.name}, seed {it.seed}: {finding}: {finding.folder}"
            for it in searches
            for finding in it.result().findings
            if it.side == side and not any(row.affected == it.subject and it.matches(row, finding) for row in all_rows)
        ]
        parts += ["\n- ".join([title, *others])] if others else []
    missed = [it for it in bugs if it.seconds == inf]
    too_many = missed if most_misses is not None and len(missed) > most_misses else []
    failed = [it.row.name for it in scores if it.has_failed() or it in too_many]
    if named := [found.anomaly in it.row.anomalies for it in bugs if it.row.anomalies for found in it.findings]:
        parts.append(f"{sum(named)} of {len(named)} findings name an anomaly that their bug can cause.")
        failed += ["the names of the anomalies"] if sum(named) < NAMED_SHARE * len(named) else []
    print(*filter(None, [*parts, failed and f"Not as expected: {', '.join(failed)}."]), sep="\n\n")
    return exit_code(searches, bool(failed))

"""Turns the results of hunts into Markdown tables and an exit code."""

from collections import Counter
from dataclasses import dataclass
from statistics import median

from .causes import CauseScore, reported_cause
from .hunts import Hunt, Result, Settings
from .rows import Finding, Row, Subject, read_table


@dataclass(frozen=True)
class Score:
    text: str
    exit_code: int


def table(heading: list[str], lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in [heading, ["---"] * len(heading), *lines])


def version(subject: Subject, results: list[Result]) -> str:
    versions = sorted({result.version for result in results} - {""})
    return f"{', '.join(versions) or subject.build}, `{subject.system}`"


def verdicts(results: list[Result]) -> str:
    """As in `2 valid, 1 unfinished`."""
    words = [it.verdict if it.is_finished or it.findings or not it.runs else "unfinished" for it in results]
    return ", ".join(f"{count} {word}" for word, count in Counter(words).items()) or "-"


def listed(title: str, findings: list[tuple[Hunt, Finding]]) -> list[str]:
    lines = [
        f"- {hunt.subject.name}, seed {hunt.seed}: {it.anomaly} in `{it.workload}` after {it.seconds:.0f} s "
        f"(faults: {it.faults or 'none'}): {it.folder}"
        for hunt, it in findings
    ]
    return ["", title, *lines] if lines else []


def exit_code(results: dict[Hunt, Result], settings: Settings, has_failed: bool) -> int:
    if any(result.verdict == "error" for result in results.values()):
        return 255
    if not all(result.is_finished or hunt.has_found_all(settings) for hunt, result in results.items()):
        return 2
    return int(has_failed)


def score_rows(rows: list[Row], hunts: list[Hunt], settings: Settings) -> Score:
    """A row is found if most of its hunts have a finding with its signature."""
    results = {hunt: hunt.result(settings) for hunt in hunts}
    lines, found_rows, has_failed = [], 0, False
    for row in rows:
        affected = [result for hunt, result in results.items() if row in hunt.rows]
        control = [result for hunt, result in results.items() if (hunt.side, hunt.subject) == ("control", row.control)]
        times = [finding.seconds for result in affected if (finding := result.first_of(row))]
        is_found = 2 * len(times) > len(affected)
        found_rows += is_found
        has_failed |= bool(affected) and not is_found and not row.is_known_miss
        expected = ("valid", "invalid") if row.has_faulty_control else ("valid",)
        has_failed |= any(result.verdict not in expected for result in control)
        has_failed |= any(result.first_of(row) for result in control)
        # A miss counts as slower than any finding.
        middle = median(times + [float("inf")] * (len(affected) - len(times))) if is_found else None
        incomplete = [it for it in affected if not it.first_of(row) and (not it.is_finished or it.verdict == "error")]
        lines.append(
            [
                f"[{row.name}]({row.report})",
                version(row.affected, affected),
                f"{len(times)} of {len(affected)}" + (f" ({verdicts(incomplete)})" if incomplete else ""),
                "-" if middle is None else f"{middle:.0f} s",
                version(row.control, control) if row.control else "none",
                verdicts(control),
            ]
        )
    causes = CauseScore.of(
        (row.name, reported_cause(finding.folder), row.causes)
        for hunt, result in results.items()
        for row in hunt.rows
        if (finding := result.first_of(row))
    )
    has_failed |= causes.has_failed
    signatures = [(row.affected, row.signature) for row in read_table()[0].values()]
    others = [
        (hunt, finding)
        for hunt, result in results.items()
        for finding in result.findings
        if not any(subject == hunt.subject and signature.matches(finding) for subject, signature in signatures)
    ]
    text = [
        table(["bug", "affected", "found", "median time", "control", "control's verdicts"], lines),
        "",
        f"Found {found_rows} of {len(rows)} bugs, with a budget of {settings.budget_s} s for each hunt.",
        str(causes),
        *listed("Findings in controls:", [it for it in others if it[0].side == "control"]),
        *listed("Findings that may be other bugs:", [it for it in others if it[0].side == "affected"]),
    ]
    return Score("\n".join(text), exit_code(results, settings, has_failed))


def score_newest(stores: dict[str, Subject], hunts: list[Hunt], settings: Settings) -> Score:
    results = {hunt: hunt.result(settings) for hunt in hunts}
    lines = []
    for name, subject in stores.items():
        own = [result for hunt, result in results.items() if hunt.subject == subject]
        anomalies = sorted({finding.anomaly for result in own for finding in result.findings})
        runs = sum(result.runs for result in own)
        lines.append([name, version(subject, own), str(runs), verdicts(own), ", ".join(anomalies) or "none"])
    findings = [(hunt, finding) for hunt, result in results.items() for finding in result.findings]
    text = [table(["store", "version", "runs", "verdicts", "findings"], lines), *listed("Findings:", findings)]
    has_failed = any(result.verdict != "valid" for result in results.values())
    return Score("\n".join(text), exit_code(results, settings, has_failed))

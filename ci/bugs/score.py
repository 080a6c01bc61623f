"""Turns the results of hunts into Markdown tables and an exit code."""

from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

from .causes import CauseScore
from .detection import Detection, summary
from .hunts import Hunt, Result, Settings
from .rows import Finding, Row, Subject, read_file, read_table

# `publish` replaces what lies between these lines.
BEGIN = "<!-- `ci/real-bugs --publish` writes the following. -->"
END = "<!-- End of the written part. -->"
# The families of the faults that stop a node's process.
CRASHES = ("kill", "restart", "crash-loop", "power-failure", "torn-write")


@dataclass(frozen=True)
class Score:
    text: str
    exit_code: int
    # The part of the text that names no local files.
    public: str = ""

    def publish(self, page: Path) -> None:
        before, has_begin, rest = page.read_text().partition(BEGIN)
        _, has_end, after = rest.partition(END)
        if not (has_begin and has_end):
            raise ValueError(f"{page} needs the lines {BEGIN} and {END}")
        page.write_text(f"{before}{BEGIN}\n\n{self.public}\n\n{END}{after}")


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


def fault_counts(results: list[Result]) -> tuple[float, float]:
    """The median number of faults that took effect in a hunt, and of the crashes among them."""
    return (
        median(sum(result.faults.values()) for result in results),
        median(sum(result.faults.get(family, 0) for family in CRASHES) for result in results),
    )


def control_table(results: dict[Hunt, Result]) -> list[str]:
    """What the finished hunts in each control tested. A baseline is shown if it has finished the same seeds."""
    done = {hunt: result for hunt, result in results.items() if result.is_finished and result.verdict != "error"}
    controls = [hunt for hunt in done if hunt.side == "control"]
    lines = []
    overall: Counter[str] = Counter()
    for subject in dict.fromkeys(hunt.subject for hunt in controls):
        hunts = [hunt for hunt in controls if hunt.subject == subject]
        own = [done[hunt] for hunt in hunts]
        baseline = [result for hunt in hunts if (result := done.get(replace(hunt, side="baseline")))]
        scenarios = sum((Counter(result.scenarios) for result in own), Counter[str]())
        overall += scenarios
        faults, crashes = fault_counts(own)
        compared = ["-", "-"]
        if len(baseline) == len(own):
            old_faults, old_crashes = fault_counts(baseline)
            compared = [f"{old_faults:g} ({old_crashes:g})", f"{faults / old_faults:.1f}" if old_faults else "-"]
        counts = map(str, [subject.nodes, scenarios.total(), scenarios["valid_in_part"], scenarios["inconclusive"]])
        lines.append([version(subject, own), *counts, f"{faults:g} ({crashes:g})", *compared])
    heading = ["control", "nodes", "scenarios", "valid in part", "inconclusive"]
    heading += ["faults (crashes)", "baseline", "ratio"]
    share = f"Inconclusive scenarios in the controls: {overall['inconclusive']} of {overall.total()}."
    return ["", table(heading, lines), "", share] if lines else []


def score_rows(rows: list[Row], hunts: list[Hunt], settings: Settings) -> Score:
    """A row is found if most of its hunts have a finding with its signature."""
    results = {hunt: hunt.result(settings) for hunt in hunts}
    lines, has_failed = [], False
    detections: dict[Row, Detection] = {}
    for row in rows:
        affected = [result for hunt, result in results.items() if row in hunt.rows]
        control = [result for hunt, result in results.items() if (hunt.side, hunt.subject) == ("control", row.control)]
        findings = [result.first_of(row) for result in affected]
        detection = detections[row] = Detection(tuple(it.seconds if it else None for it in findings))
        has_failed |= bool(affected) and not detection.is_found and not row.is_known_miss
        expected = ("valid", "invalid") if row.has_faulty_control else ("valid",)
        has_failed |= any(result.verdict not in expected for result in control)
        has_failed |= any(result.first_of(row) for result in control)
        incomplete = [it for it in affected if not it.first_of(row) and (not it.is_finished or it.verdict == "error")]
        found = f"{detection.hits} of {len(affected)}" + (f" ({verdicts(incomplete)})" if incomplete else "")
        is_clean = bool(control) and all(result.verdict == "valid" for result in control)
        lines.append(
            [
                f"[{row.name}]({row.report})" + ("" if is_clean else " †"),
                "held out" if row.is_held_out else "tuning",
                version(row.affected, affected),
                "not run" if all(result.verdict == "not run" for result in affected) else found,
                "-" if detection.median is None else f"{detection.median:.0f} s",
                version(row.control, control) if row.control else "none",
                verdicts(control),
            ]
        )
    causes = CauseScore.of(
        (row.name, finding.cause, row.causes)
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
    unmatched = read_file()["unmatched"] if len(rows) == len(signatures) else {}
    public = [
        table(["bug", "set", "affected", "found", "median time", "control", "control's verdicts"], lines),
        "",
        "† No clean control: the row has none, or not every hunt in it was valid.",
        "",
        f"With a budget of {settings.budget_s} s for each hunt, and with rows that were not run as misses:",
        "",
        f"- All bugs: {summary([*detections.values(), *(Detection(()) for _ in unmatched)])}.",
        f"- Of these, held out: {summary([it for row, it in detections.items() if row.is_held_out])}.",
    ]
    if unmatched:
        links = ", ".join(f"[{name}]({report})" for name, report in unmatched.items())
        public.append(f"- Bugs that no signature identifies, and that count as misses: {links}.")
    text = [
        *public,
        *control_table(results),
        "",
        str(causes),
        *listed("Findings in controls:", [it for it in others if it[0].side == "control"]),
        *listed("Findings that may be other bugs:", [it for it in others if it[0].side == "affected"]),
    ]
    return Score("\n".join(text), exit_code(results, settings, has_failed), "\n".join(public))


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

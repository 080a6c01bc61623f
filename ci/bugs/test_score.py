"""Tests of ci/score, with a stand-in for `workloads`. Run with `python3 ci/bugs/test_score.py`."""

import json
import os
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

sys.dont_write_bytecode = True

from findings import Finding, Signature, loses_commit_in_crash  # noqa: E402

SCRIPT = Path(__file__).resolve().parents[1] / "score"
# Logs its flags, and reports the anomalies that script.json has for its system and seed.
STAND_IN = """#!/usr/bin/env python3
import json, pathlib, sys, time
here, flag = pathlib.Path(__file__).parent, lambda name: [*sys.argv, name, ""][[*sys.argv, name].index(name) + 1]
print(*sys.argv[1:], file=open(here / "calls", "a"))
script = json.loads((here / "script.json").read_text())
if sys.argv[1] == "reduce":
    run = pathlib.Path(sys.argv[2])
    (run / "results.json").write_text(json.dumps({"diagnosis": {"cause": script["reduced"]}}))
    (run / "reduced").mkdir()
    (run / "reduced/reduced.json").touch()
    sys.exit(1)
if flag("--store"):
    run = pathlib.Path(flag("--store"), "latest")
    run.mkdir(exist_ok=True)
    (run / "history.jsonl").write_text((here / "calls").read_text() if "varies" in script else "")
    results = {"violation": {"at_s": 2}, "findings": [{"signature": "lost-write"}], "conduct": {"load_end_ns": 5e9}}
    (run / "results.json").write_text(json.dumps(results | {"versions": {"node program": "1"}} | script.get("run", {})))
    if sys.argv[1] == "crash":
        crash = {"verdict": "valid", "states_checked": 5, "states_left": 0}
        (run / "crash.json").write_text(json.dumps(crash | {"findings": script.get(flag("--system")[-4:], [])}))
    sys.exit(script.get(flag("--seed"), 0))
anomalies = script.get(flag("--system") + flag("--bug") + " " + flag("--seed"), [])
if anomalies is None:
    print("no node started")
    sys.exit(255)
out = pathlib.Path(flag("--out"))
out.mkdir(exist_ok=True)
common = {"seconds": 10 * int(flag("--seed")), "workload": "mix", "faults": [], "folder": str(out)}
summary = {"verdict": "invalid" if anomalies else "valid", "finished": True, "runs": 1}
summary |= {"budget_s": int(flag("--budget")[:-1]), "findings": [common | {"anomaly": it} for it in anomalies]}
summary["faults"] = {"kill": 2, "pause": 2 if sys.argv[0].endswith("older") else 2 * int(flag("--seed")) ** 2}
summary["scenario_tally"] = {"conclusive": 7, "valid_in_part": 2, "inconclusive": 1}
diagnosis = {"cause": script.get("cause", "cannot-tell"), "candidates": script.get("candidates", [])}
diagnosis["life"] = script.get("life")
(out / "results.json").write_text(json.dumps({"diagnosis": diagnosis}))
if "crash" in script:
    summary["crash"] = {"began_s": 3, "findings": [it | {"seconds": 4} for it in script["crash"]]}
(out / "next.json").write_text(json.dumps(summary))
(out / "next.json").rename(out / "hunt.json")
if "diagnosis_s" in script:
    (out / "crash/test/turn").mkdir(parents=True, exist_ok=True)
    (out / "crash/test/turn/crash.json").touch()
    time.sleep(script["diagnosis_s"])
    print("  crash states: invalid", flush=True)
    time.sleep(script.get("search_s", 0))
sys.exit(bool(anomalies))
"""
FOUND = {"nats 1": ["non-atomic-cas"], "nats 3": ["crash", "non-atomic-cas"]}

class RealBugs(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "workloads").write_text(STAND_IN)
        (self.folder / "workloads").chmod(0o755)
        for build, version in [("debian12-nats-server", "nats 1"), ("testing-nats-server", "nats 2")]:
            (self.folder / build).mkdir()
            (self.folder / build / "versions.txt").write_text(version)

    def run_with(self, script, *words, row="nats-cas", suite="published"):
        (self.folder / "script.json").write_text(json.dumps(script))
        (self.folder / "calls").write_text("")
        paths = ["--workloads", self.folder / "workloads", "--cache", self.folder, "--out", self.folder / "out"]
        command = [SCRIPT, suite, *filter(None, [row]), "--jobs", "6", *paths, *words]
        env = os.environ | {"PATH": f"{self.folder}:{os.environ['PATH']}"}
        done = subprocess.run(command, capture_output=True, text=True, env=env)
        return done.returncode, done.stdout + done.stderr, (self.folder / "calls").read_text().splitlines()

    def test_only_the_control_is_told_of_its_other_bugs(self):
        _, _, calls = self.run_with(FOUND)
        controls = [call for call in calls if "nats:safe" in call]
        self.assertEqual(len(controls), 3)
        for flag in ["--known-bug=failed-write-visible", "--except=exercise", "--param=compression=none"]:
            self.assertEqual([call for call in calls if flag in call], controls)

    def test_two_of_three_is_found_and_a_second_call_runs_nothing(self):
        code, output, calls = self.run_with(FOUND)
        self.assertEqual((code, len(calls)), (0, 6), output)
        self.assertIn("| nats 1, `nats` | 2 of 3 | 30 s | nats 2, `nats:safe` | 3 valid |", output)
        self.assertRegex(output, r"may be other bugs:\n- .*seed 3: crash")
        self.assertEqual(self.run_with({})[::2], (0, []))

    def test_retry_gives_only_a_missed_bug_a_second_seed(self):
        for seed, wanted, cells in [(1, (0, 2), "1 of 1 | 10 s"), (2, (0, 3), "1 of 2 | 20 s"), (3, (1, 3), "0 of 2")]:
            script = {f"nats {seed}": ["non-atomic-cas"]}
            code, output, calls = self.run_with(script, "--seeds", "1", "--retry", "--fresh")
            self.assertEqual((code, len(calls)), wanted, output)
            self.assertIn(f"| {cells} |", output)
        self.assertEqual(self.run_with({}, "--retry")[::2], (254, []))

    def test_the_control_of_one_row_also_serves_the_row_that_it_is_affected_by(self):
        (self.folder / "debian12-mariadb-server-core").mkdir()
        (self.folder / "debian12-mariadb-server-core/versions.txt").write_text("mariadb")
        flags = ["--bugs", "galera-lost-commits", "--seeds", "1"]
        _, output, calls = self.run_with({"galera 1": ["lost-update"]}, *flags, row="galera-lost-update")
        self.assertEqual(len(calls), 2, output)
        self.assertIn("| mariadb, `galera` | 1 of 1 | 10 s |", output)
        self.assertIn("| mariadb, `galera` | 1 invalid |", output)

    def test_an_untraced_row_is_not_counted_and_its_control_may_be_invalid(self):
        (self.folder / "debian12-mariadb-server-core").mkdir()
        (self.folder / "debian12-mariadb-server-core/versions.txt").write_text("mariadb")
        row, flags = "galera-lost-commits", ["--seeds", "1"]
        self.run_with({"galera 1": ["lost-write"], "galera:lazy-flush 1": ["lost-write"]}, *flags, row=row)
        crash = {"event": "applied", "effect": {"processes": {"n1": {}, "n2": {}}}}
        events = [
            {"time": 1, "f": "txn", "type": "ok", "value": [["append", "k", 7]]},
            {"time": 2, "f": "kill", "value": crash},
            {"time": 3, "f": "txn", "type": "ok", "value": [["r", "k", None]]},
        ]
        (self.folder / "history.jsonl").write_text("\n".join(map(json.dumps, events)))
        for file in self.folder.rglob("hunt.json"):
            hunt = json.loads(file.read_text())
            hunt["findings"][0] |= {"workload": "list-append", "folder": str(self.folder)}
            file.write_text(json.dumps(hunt))
        code, output, _ = self.run_with({}, *flags, "--report", row=row)
        self.assertEqual(code, 0, output)
        self.assertIn("| 1 of 1, not counted | - | mariadb, `galera` | 1 invalid |", output)
        self.assertIn("All bugs: found 0 of 1.", output)

    def test_a_baseline_hunts_in_the_controls_and_its_faults_are_compared(self):
        output = self.run_with(FOUND)[1]
        self.assertIn("| nats 2, `nats:safe` | 3 | 30 | 6 | 3 | 10 (2) | - | - |", output)
        self.assertIn("Inconclusive scenarios in the controls: 3 of 30.", output)
        older = self.folder / "older"
        self.assertEqual(self.run_with({}, "--baseline", older)[::2], (254, []))
        older.symlink_to("workloads")
        code, output, calls = self.run_with({"nats:safe 2": None}, "--baseline", older)
        self.assertEqual((code, len(calls)), (255, 3), output)
        self.assertIn("| 10 (2) | - | - |", output)
        code, output, calls = self.run_with({"nats:safe 2": ["crash"]}, "--baseline", older)
        self.assertEqual((code, len(calls)), (0, 1), output)
        self.assertIn("| 10 (2) | 4 (2) | 2.5 |", output)

    def test_the_cause_of_each_finding_of_a_row_is_scored(self):
        code, output, _ = self.run_with(FOUND | {"cause": "stale-read"}, "--only", "affected")
        self.assertIn("2 findings: 0 right, 2 wrong, 0 cannot tell.\n- nats-cas: stale-read, not cannot-tell", output)
        self.assertEqual(code, 1)

    def test_the_story_of_each_finding_is_listed(self):
        _, output, _ = self.run_with(FOUND | {"life": {"story": "copies-erased"}}, "--only", "affected")
        self.assertIn("Stories of the missed writes:\n- nats-cas: copies-erased: ", output)

    def test_a_finding_is_reduced_once_if_its_run_does_not_tell_the_cause(self):
        script = FOUND | {"candidates": [{"cause": "stale-read"}]}
        for reduced, score in [
            ("stale-read", "0 right, 1 wrong, 0 cannot tell."),
            ("cannot-tell", "0 right, 0 wrong, 1 cannot tell.\n- nats-cas: cannot-tell"),
        ]:
            flags = ["--only", "affected", "--seeds", "1"]
            _, output, calls = self.run_with(script | {"reduced": reduced}, *flags, "--fresh")
            self.assertIn(score, output)
            self.assertEqual([call.split()[0] for call in calls], ["hunt", "reduce"])
            self.assertEqual(self.run_with({}, *flags)[2], [])

    def test_reductions_can_follow_in_a_later_call(self):
        script = FOUND | {"candidates": [{"cause": "stale-read"}], "reduced": "stale-read"}
        for flags, expected in [(["--no-reduce"], (0, ["hunt"])), ([], (1, ["reduce"]))]:
            code, output, calls = self.run_with(script, "--only", "affected", "--seeds", "1", *flags)
            self.assertEqual((code, [call.split()[0] for call in calls]), expected, output)

    def test_a_finding_of_the_crash_stage_counts_if_it_is_new_and_has_the_signature(self):
        for build in ["conda-redis-server-7.4.0", "conda-valkey-server-9.0.3"]:
            (self.folder / build).mkdir()
            (self.folder / build / "versions.txt").write_text(build)

        def score(signature, known=None, row="redis-waitaof", log=""):
            (self.folder / "store.log").write_text(log)
            finding = {"signature": signature, "known": known, "cause": "", "files": [{"lost": "data"}]}
            flags = ["--only", "affected", "--seeds", "1", "--fresh"]
            return self.run_with({"crash": [finding | {"folder": str(self.folder)}]}, *flags, row=row)[1]

        output = score("lost-write needs power-failure in aof")
        self.assertIn("| 1 of 1 |", output)
        self.assertIn("1 right, 0 wrong", output)
        self.assertIn("| 0 of 1 |", score("lost-write needs power-failure in aof", known="accepted"))
        self.assertIn("| 0 of 1 |", score("lost-write needs kill in aof"))
        self.assertIn("| 0 of 1 |", score("does-not-open needs power-failure in aof"))
        for log, found in [("Truncating the AOF", "| 1 of 1 |"), ("Bad file format", "| 0 of 1 |")]:
            self.assertIn(found, score("does-not-open needs torn-write in aof", row="valkey-torn-multi", log=log))

    def score_crash_turn(self, script: dict[str, object], *flags: str) -> str:
        """Scores a hunt whose crash states fail 7 s after its start, according to its own summary."""
        (self.folder / "conda-redis-server-7.4.0").mkdir(exist_ok=True)
        (self.folder / "conda-redis-server-7.4.0/versions.txt").write_text("redis")
        finding = {"signature": "lost-write needs power-failure in aof", "known": None, "cause": "", "files": []}
        script = script | {"crash": [finding | {"folder": str(self.folder)}]}
        return str(self.run_with(script, "--only", "affected", "--seeds", "1", *flags, row="redis-waitaof")[1])

    def test_crash_finding_reported_after_the_budget_does_not_count(self) -> None:
        # The hunt resumes after 298 of its 300 seconds. Its summary lists the finding 3 s before it prints it.
        self.score_crash_turn({}, "--budget", "299s")
        (record,) = self.folder.rglob("reported.json")
        record.write_text(json.dumps({"seconds": 298}))
        output = self.score_crash_turn({"diagnosis_s": 3})
        self.assertIn("| 0 of 1 | - |", output)
        self.assertRegex(output, r"lost-after-power-failure after 3\d\d s")

    def test_crash_finding_counts_once_it_is_printed(self) -> None:
        # This hunt would not end within its budget.
        self.assertIn("| 1 of 1 |", self.score_crash_turn({"diagnosis_s": 0, "search_s": 301}))

    def test_crash_finding_without_a_recorded_time_does_not_count(self) -> None:
        self.assertIn("| 1 of 1 |", self.score_crash_turn({}))
        next(self.folder.rglob("reported.json")).unlink()
        self.assertIn("| 0 of 1 | - |", self.score_crash_turn({}, "--report"))

    def test_a_crash_finding_has_a_cause_only_if_its_files_show_one(self):
        def cause(sentence, *losses):
            return Finding(0, self.folder, crash={"cause": sentence, "files": [{"lost": it} for it in losses]}).cause

        self.assertEqual(cause("", "torn", "torn"), "torn-write")
        for unclear in [("", "metadata"), ("", "data", "torn"), ("",), ("cannot tell the cause", "data")]:
            self.assertEqual(cause(*unclear), "cannot-tell", unclear)

    def test_a_planted_bug_fails_by_a_miss_or_a_wrong_cause_but_not_by_cannot_tell(self):
        found = {"no-fsync 1": ["lost-write"]}
        for script, expected, text in [
            ({}, 1, "found 0 of 1"),
            (found, 0, "0 right, 0 wrong, 1 cannot tell"),
            (found | {"cause": "stale-read"}, 1, "1 wrong"),
            (found | {"candidates": [{}], "reduced": "unsynced-data"}, 0, "1 right (1 only after a reduction)"),
        ]:
            flags = ["--bugs", "no-fsync", "--seeds", "1", "--fresh"]
            code, output, _ = self.run_with(script, *flags, row="", suite="planted")
            self.assertEqual((code, text in output), (expected, True), output)

    def test_a_crash_row_must_be_in_the_affected_store_only(self):
        bug = {"signature": "lost-write", "seconds": 3, "folder": "", "cause": "the unlink", "effect": ""}
        bug |= {"files": [{"path": "db-journal"}], "before_first_acknowledgement": False}
        for affected, control, code in [([bug], [], 0), ([bug], [bug], 1), ([bug | {"cause": "a write"}], [], 1)]:
            script = {"full": affected, "xtra": control}
            self.assertEqual(self.run_with(script, "--crash", "--fresh", row="sqlite-rollback-journal")[0], code)

    def test_simulated_runs_must_repeat_and_most_must_be_valid(self):
        def code(check, script, *flags):
            return self.run_with(script, *flags, "--rate", "5", row="", suite=f"guest-{check}")[0]

        self.assertEqual([code("repeat", it) for it in ({"1": 1}, {"varies": True})], [0, 1])
        self.assertEqual([code("clean", it, "--seeds=3") for it in ({"1": 2}, {"1": 2, "2": 2}, {"1": 1})], [0, 1, 1])

    def test_preset_must_catch_its_bug_in_nine_of_ten_runs_and_name_it(self):
        for caught, results, expected in [(9, {}, 0), (8, {}, 1), (10, {"findings": [{"signature": "crash-x"}]}, 1)]:
            script = {str(seed + 1): 1 for seed in range(caught)} | {"run": results}
            code, output, calls = self.run_with(script, "--fresh", row="no-fsync", suite="scorecard")
            self.assertEqual((code, f"| {caught} of 10 |" in output), (expected, True), output)
        self.assertIn("--workload append --nemesis power-failure --time-limit 60s", calls[0])

    def test_default_run_may_miss_seven_bugs(self):
        for row, expected in [("[a-c]*", 0), ("[a-f]*", 1)]:
            code, output, _ = self.run_with({}, "--seeds", "1", row=row, suite="scorecard-default")
            self.assertEqual(code, expected, output)

    def test_clean_build_must_be_valid_and_runs_each_preset_once(self):
        for verdict, expected in [(0, 0), (1, 1), (2, 1)]:
            flags = ["--seeds", "1", "--fresh"]
            code, output, calls = self.run_with({"1": verdict}, *flags, row="le*", suite="scorecard-clean")
            self.assertEqual((code, len(calls), "--bug" in calls[0]), (expected, 1, False), output)

    def control(self, row, version, script):
        for program in ["etcd", "nats-server"]:
            (self.folder / program).write_text(f"#!/bin/sh\necho '{version}'")
            (self.folder / program).chmod(0o755)
        code, _, calls = self.run_with(script, "--fresh", row=row, suite="controls")
        return code, "--known-bug" in calls[0]

    def test_verdict_of_a_control_depends_on_the_version(self):
        nats, etcd = "nats-conditional-writes", "etcd-linearizable-reads"
        for row, version, verdict, tolerates in [
            (nats, "nats-server: v2.9.10", 1, False),
            (nats, "nats-server: v2.9.21", 0, False),
            (nats, "", 0, True),
            (etcd, "etcd Version: 3.4.16", 0, False),
            (etcd, "etcd Version: 3.4.23", 0, True),
            (etcd, "etcd Version: 3.5.30", 0, False),
            ("etcd-serializable-reads", "etcd Version: 3.5.30", 1, False),
        ]:
            results = [self.control(row, version, {"1": it}) for it in (verdict, 1 - verdict)]
            self.assertEqual(results, [(0, tolerates), (1, tolerates)], (row, version))

    def test_outage_passes_only_the_control_that_looks_for_it(self):
        for row, anomaly, code in [
            ("nats-streams-lazy-sync", "no-recovery", 0),
            ("nats-streams-lazy-sync", "crash", 1),
            ("etcd-serializable-reads", "no-recovery", 1),
            ("postgres-one-node", "no-recovery", 1),
        ]:
            script = {"1": 1, "run": {"violation": None, "findings": [{"signature": anomaly}]}}
            self.assertEqual(self.control(row, "", script)[0], code, (row, anomaly))

    def test_bugs_of_controls_name_existing_rows(self):
        table = tomllib.loads(SCRIPT.with_name("bugs").joinpath("controls.toml").read_text())
        self.assertLessEqual({row for bug in table["bug"] for row in bug["rows"]}, set(table["row"]))

    def test_a_larger_budget_resumes_the_hunts_without_a_finding(self):
        self.run_with(FOUND, "--only", "affected")
        (call,) = self.run_with(FOUND, "--only", "affected", "--budget", "6m")[2]
        self.assertIn("--seed 2 --budget 360s", call)

    def test_another_anomaly_does_not_count(self):
        code, output, _ = self.run_with({"nats 1": ["non-atomic-cas"], "nats 2": ["crash"], "nats 3": ["crash"]})
        self.assertEqual(code, 1, output)
        self.assertIn("| 1 of 3 | - |", output)

    def test_a_hunt_for_one_bug_keeps_going_only_after_another_bug(self):
        calls = self.run_with({"nats 1": ["non-atomic-cas"], "nats 2": ["crash"]}, "--only", "affected")[2]
        for seed, expected in [(1, [False]), (2, [False, True]), (3, [False])]:
            self.assertEqual(["--keep-going" in it for it in calls if f"--seed {seed} " in it], expected)

    def test_a_hunt_that_may_have_stopped_at_another_bug_is_not_finished(self):
        def calls():
            return self.run_with({"nats 1": ["crash"]}, "--only", "affected", "--seeds", "1")[2]

        calls()
        self.assertEqual(calls(), [])
        (next(self.folder.glob("out/affected/*/seed-1")) / "stops-early").touch()
        self.assertIn("--keep-going", calls()[-1])

    def test_a_finding_after_the_budget_does_not_count(self):
        code, output, _ = self.run_with(FOUND, "--budget", "25s")
        self.assertEqual(code, 1, output)
        self.assertIn("| 1 of 3 | - |", output)

    def test_an_invalid_control_fails(self):
        code, output, _ = self.run_with(FOUND | {"nats:safe 2": ["stale-read"]})
        self.assertEqual(code, 1, output)
        self.assertIn("2 valid, 1 invalid", output)

    def test_a_hunt_that_cannot_run_is_an_error_and_is_tried_again(self):
        code, output, _ = self.run_with(FOUND | {"nats 2": None})
        self.assertEqual(code, 255, output)
        self.assertIn("no node started", output)
        code, _, calls = self.run_with(FOUND)
        self.assertEqual((code, len(calls)), (0, 1))

    def test_no_results_and_bad_input_do_not_pass(self):
        self.assertEqual(self.run_with({}, "--report")[::2], (2, []))
        self.assertEqual(self.run_with({}, "--budget", "soon")[::2], (254, []))

    def test_the_published_table_has_every_row_and_counts_those_that_did_not_run_as_misses(self):
        self.run_with(FOUND)
        (self.folder / "checker").touch(0o755)
        page = self.folder / "page.md"
        page.write_text(SCRIPT.parents[1].joinpath("docs/evidence.md").read_text().replace("tuning |", "stale |"))
        paths = ["--workloads", self.folder / "workloads", "--out", self.folder / "out"]
        command = [SCRIPT, "published", "--report", "--publish", page, *paths]
        done = subprocess.run(command, capture_output=True, text=True)
        text = page.read_text()
        self.assertEqual(done.returncode, 2, done.stderr)
        self.assertRegex(text, r"\[nats-cas\]\S+ \| tuning \| nats 1, `nats` \| 2 of 3 \|")
        self.assertRegex(text, r"\[etcd-revision-decrease\]\S+ † \| held out \| [^|]+ \| not run \|")
        self.assertIn("- All bugs: found 1 of 33, in a median of 30 s.", text)
        self.assertIn("- Of these, held out: found 0 of 2.", text)
        self.assertNotIn("stale |", text)
        self.assertNotIn(str(self.folder), text)
        self.assertEqual(self.run_with(FOUND, "--publish", page)[0], 254)

    def test_a_suite_publishes_only_its_own_part_and_only_one_build(self):
        page = self.folder / "page.md"
        original = SCRIPT.parents[1].joinpath("docs/evidence.md").read_text()
        page.write_text(original)
        flags = ["--seeds", "1", "--publish", page]
        self.run_with({}, *flags, row="", suite="raft")
        before, _, rest = page.read_text().partition("`ci/score raft --publish` writes")
        part, _, after = rest.partition("End of the written part")
        self.assertRegex(part, r"found 0 of \d+\. Missed, or not run: `commit-old-term`.* Controls: 3 valid\.")
        self.assertTrue(original.startswith(before) and original.endswith(after))

        with open(self.folder / "workloads", "a") as program:
            program.write("# another build\n")
        code, output, calls = self.run_with({}, *flags, row="", suite="raft")
        self.assertEqual((code, calls), (254, []), output)
        self.assertIn("add --fresh", output)

    def test_held_out_names_only_rows_that_exist(self):
        table = tomllib.loads(SCRIPT.with_name("bugs").joinpath("rows.toml").read_text())
        self.assertLessEqual(set(table["held_out"]), set(table["row"]))

    def test_failed_sync_is_recognised_in_the_history_of_an_unreduced_run(self):
        row = tomllib.loads(SCRIPT.with_name("bugs").joinpath("rows.toml").read_text())["row"]["redis-fsync-error"]
        finding = Finding(1, self.folder, "append", "crash", "disk-error,power-failure")
        for lost, expected in [("failed-sync", True), ("writes", False)]:
            (self.folder / "history.jsonl").write_text(f'{{"f":"disk-loss","value":{{"files":[{{"lost":"{lost}"}}]}}}}')
            self.assertEqual(Signature(**row["signature"]).matches(finding, Path("checker")), expected, lost)

    def test_only_a_commit_just_before_a_crash_is_lost_in_it(self):
        def is_lost(outcome, second, last_read):
            crash = {"event": "applied", "effect": {"processes": {"n1": {}, "n2": {}}}}
            events = [
                {"time": second * 10**9, "f": "txn", "type": outcome, "value": [["append", "k", 7]]},
                {"time": 10 * 10**9, "f": "power-failure", "type": "info", "value": crash},
                {"time": 20 * 10**9, "f": "txn", "type": "ok", "value": [["r", "k", last_read]]},
            ]
            history = self.folder / f"{outcome}-{second}-{last_read}"
            history.write_text("\n".join(map(json.dumps, [{"ordeal": 1}, *events])))
            return loses_commit_in_crash(history)

        self.assertTrue(is_lost("ok", 9, None))
        self.assertFalse(is_lost("ok", 9, [7]))
        self.assertFalse(is_lost("ok", 5, None))
        self.assertFalse(is_lost("info", 9, None))

if __name__ == "__main__":
    unittest.main()

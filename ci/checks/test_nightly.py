#!/usr/bin/env -S python3 -B
"""Tests of the logic of ci/nightly, in a temporary folder where stand-ins replace the programs and installers."""

import os
import re
import runpy
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = (ROOT / "ci/nightly").read_text()
JOBS = [name.replace("_", "-") for name in re.findall(r"(?m)^job_(\w+)\(\)", SCRIPT)]
# Logs its call. It exits with 3 if the call contains $BROKEN, and with 1 for the runs that must be invalid.
STAND_IN = """#!/bin/sh
echo "${0##*/} $*" >>calls
case "${0##*/} $*" in *"$BROKEN"*) exit 3 ;; *"--bug "* | *"redis:cluster "*) exit 1 ;; esac
"""


class Nightly(unittest.TestCase):
    def nightly(self, *arguments, broken="nothing"):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        steps = (ROOT / "ci/steps").read_text()
        installers = re.findall(r"(?m)^((?:require|install|build|as)_\w+)\(\)", steps)
        scripts = set(re.findall(r"\bci/[a-z/-]+(?:\.md|\.txt)?", SCRIPT))
        self.assertEqual([name for name in scripts if not (ROOT / name).is_file()], [])
        for name in [*scripts, "target/release/workloads", *(f"bin/{it}" for it in ["cargo", "python3", *installers])]:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(STAND_IN)
            (folder / name).chmod(0o755)
        shutil.copy(ROOT / "ci/nightly", folder / "ci")
        (folder / "ci/steps").write_text(f"{steps}\nunset -f {' '.join(installers)}\nkernel=kernel\n")
        (folder / "calls").touch()
        env = {"PATH": f"{folder}/bin:{os.environ['PATH']}", "BROKEN": broken, "ORDEAL_SEED": "7"}
        done = subprocess.run([folder / "ci/nightly", *arguments], env=env, capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr, (folder / "calls").read_text()

    def test_every_job_runs_by_default(self):
        code, output, _ = self.nightly()
        self.assertEqual(code, 0, output)
        self.assertEqual(re.findall(r"tools for the job (\S+)", output)[::2], JOBS)

    def test_workflow_has_every_job(self):
        matrix = (ROOT / ".github/workflows/nightly.yml").read_text().split("matrix:")[1].split("runs-on:")[0]
        self.assertEqual(re.findall(r"- (?:\{ job: )?([a-z-]+)", matrix), JOBS)

    def test_nightly_runs_what_the_gate_leaves_out(self):
        gate = (ROOT / "ci/check").read_text()
        parts = set(re.findall(r"(?m)^check_(\w+)\(\)", gate))
        default = set(re.search(r"\|\| parts=\((.+)\)", gate)[1].split())
        _, _, calls = self.nightly()
        # The job `drivers` calls ci/test itself.
        self.assertIn("test --strict --suite all drivers:: databases::", calls)
        self.assertEqual(set(re.findall(r"(?m)^check (\w+)$", calls)), parts - default - {"drivers"})
        suites = runpy.run_path(str(ROOT / "ci/test"))["SUITES"]["all"]
        self.assertEqual(set(re.findall(r"ci/test --suite (\w+)", gate)), suites - {"quick"})

    def test_failed_check_fails_its_job_after_the_other_checks(self):
        for job, broken, later in [("docs", "cargo doc", "book"), ("seeds", "--seed 8", "--time-limit 600s")]:
            code, output, calls = self.nightly(job, broken=broken)
            self.assertEqual(code, 1, output)
            self.assertIn(broken, output.split("the checks that failed")[1])
            self.assertIn(later, calls)

    def test_failed_build_stops_only_its_job(self):
        code, output, calls = self.nightly("hunt-raft", "docs", broken="cargo build")
        self.assertEqual(code, 1, output)
        self.assertIn("failed jobs: hunt-raft;", output)
        self.assertNotIn("score", calls)
        self.assertIn("book", calls)

    def test_flags_reach_their_jobs(self):
        _, _, calls = self.nightly("--bug-runs", "3", "scorecard-clean")
        self.assertIn("score scorecard-clean --seeds 3 --first-seed 7", calls)

    def test_hunts_for_known_bugs_share_one_method(self):
        _, _, calls = self.nightly("--hunt", "70", "hunt-planted", "hunt-raft", "published")
        suites = re.findall(r"(?m)^score (\w+) .*--seeds 1 --retry --budget 70s", calls)
        self.assertEqual(suites, ["planted", "raft", "published"])

    def test_bad_arguments_run_nothing(self):
        for arguments in [["docs", "typo"], ["--seeds", "docs"]]:
            code, _, calls = self.nightly(*arguments)
            self.assertEqual((code, calls), (254, ""))


if __name__ == "__main__":
    unittest.main()

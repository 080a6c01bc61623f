#!/usr/bin/env -S python3 -B
"""Tests of rules for CI files that their schemas do not cover. ci/operations checks the schemas."""

import re
import subprocess
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Workflows(unittest.TestCase):
    def test_sudo_names_the_variables_of_its_workflow(self):
        """The sudo of Ubuntu 26.04 ignores -E and a bare --preserve-env."""
        calls = 0
        for file in [*ROOT.glob(".github/workflows/*.yml"), ROOT / "ci/action/action.yml"]:
            text = file.read_text()
            variables = re.findall(r"(?m)^  ([A-Z_]+):", text)
            for names in re.findall(r"sudo (?:-\S+ )*(?:-E|--preserve-env)=?(\S*)", text):
                calls += 1
                self.assertLessEqual({"CI", *variables}, set(names.split(",")), file)
        self.assertGreater(calls, 0)

    def test_gitlab_cache_key_cannot_contain_a_slash(self):
        """A variable may hold a branch such as release/1.0."""
        (key,) = re.findall(r"(?m)^ +key: (.*)$", (ROOT / "ci/gitlab.yml").read_text())
        self.assertRegex(key, r"^[\w-]+$")

    def test_gitlab_template_overrides_no_variable_of_the_user(self):
        """A job's variables take precedence over those at the top level of .gitlab-ci.yml."""
        text = re.sub(r"(?m)^ *#.*\n", "", (ROOT / "ci/gitlab.yml").read_text())
        self.assertEqual(re.findall(r"(?m)^ +(ORDEAL_\w+):", text), [])
        (checkout,) = re.findall(r"checkout --quiet (.*)", text)
        for env, commit in [({}, "main"), ({"ORDEAL_COMMIT": "v1"}, "v1")]:
            self.assertEqual(subprocess.check_output(f"printf {checkout}", shell=True, env=env, text=True), commit)


if __name__ == "__main__":
    unittest.main()

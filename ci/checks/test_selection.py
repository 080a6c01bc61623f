#!/usr/bin/env -S python3 -B
"""Tests of how ci/test chooses tests, and of its own pool."""

import contextlib
import io
import runpy
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace

script = SimpleNamespace(**runpy.run_path(str(Path(__file__).resolve().parents[1] / "test")))
script.NEEDS.update({"etcd": (lambda: False, "install it"), "go": (lambda: True, ""), "root": (lambda: True, "")})


def needing(*needs, program="true"):
    return script.Test("crate", "name", program, Path("/"), needs)


class Selection(unittest.TestCase):
    def test_each_test_is_run_or_listed_with_a_reason(self):
        plain, go, etcd, root = tests = [needing(), needing("go"), needing("go", "etcd"), needing("root")]
        left_out = {"needs etcd (install it)": [etcd]}
        self.assertEqual(script.select(tests, "main", [], False), ([plain, go], left_out))
        self.assertEqual(script.select(tests, "system", [], True), ([root], {}))

    def test_quick_suite_has_only_the_named_live_tests(self):
        def suite(name, *needs):
            return script.Test(*name.split(), "true", Path("/"), needs).suite()

        self.assertEqual(suite("checker search::a"), "quick")
        self.assertEqual(suite("workloads::it main_uses::a", "TUN"), "quick")
        self.assertEqual(suite("workloads::it hunt::a", "TUN"), "long")
        self.assertEqual(suite("kvnode::cluster api::a"), "long")

    def test_slow_list_moves_a_test_out_of_the_long_suite_only(self):
        slow = script.Test(*min(script.SLOW).split(), "true", Path("/"), ("go",))
        tests = [slow, needing("go")]
        for suite, chosen in [("slow", [slow]), ("long", tests[1:]), ("main", tests), ("all", tests)]:
            self.assertEqual(script.select(tests, suite, [], True), (chosen, {}))

    def test_slow_list_must_name_existing_tests(self):
        names = [*sorted(script.SLOW), *script.QUICK_LIVE]
        tests = [script.Test(*name.split(), "true", Path("/"), ("go",)) for name in names]
        script.check_lists(tests)
        with self.assertRaisesRegex(SystemExit, f"slow-tests.txt:\n    {names[0]}$"):
            script.check_lists(tests[1:])

    def test_strict_fails_for_a_missing_tool(self):
        with self.assertRaisesRegex(SystemExit, "crate name needs etcd"):
            script.select([needing("etcd")], "main", [], True)

    def test_an_ignored_test_must_name_known_needs(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        program = folder / "program"
        program.write_text("#!/bin/sh\necho 'a::b: test'")
        program.chmod(0o755)

        def needs(mark):
            (folder / "a.rs").write_text(f"{mark}\nfn b() {{}}")
            return script.tests_in("crate", str(program), folder, folder)[0].needs

        self.assertEqual(needs('#[ignore = "needs go and etcd"]'), ("go", "etcd"))
        for mark in ["#[ignore]", '#[ignore = "needs luck"]']:
            self.assertRaisesRegex(SystemExit, "mark crate a::b", needs, mark)

    def test_one_failure_fails_the_pool(self):
        with contextlib.redirect_stdout(io.StringIO()):
            self.assertTrue(script.run_without_nextest([needing(), needing()], 2))
            self.assertFalse(script.run_without_nextest([needing(program="false"), needing()], 2))


if __name__ == "__main__":
    unittest.main()

#!/usr/bin/env -S python3 -B
"""Tests of the rules in public_items.py."""

import unittest

from public_items import PLACEHOLDER, Item, all_items, problems

RELEASED = "# A comment.\na::Old new size\n"


def listed(items, reviewed=""):
    """The lines below each problem's message."""
    return [problem.splitlines()[2:] for problem in problems(items, RELEASED, reviewed)]


class Rules(unittest.TestCase):
    def test_a_new_path_or_member_must_be_listed_with_a_reason(self):
        items = [Item(["a::Old"], ["len", "new", "size"]), Item(["a::main"], [])]
        lines = [f"a::Old::len  {PLACEHOLDER}", f"a::main  {PLACEHOLDER}"]
        self.assertEqual(listed(items), [lines])
        self.assertEqual(listed(items, f"{lines[0]}\na::main"), [["a::Old::len", "a::main"]])
        self.assertEqual(listed(items, "a::Old::len  to size buffers\na::main  the program"), [])

    def test_a_moved_type_keeps_its_members(self):
        items = [Item(["a::New", "a::Old"], ["new", "size"])]
        self.assertEqual(listed(items), [[f"a::New  {PLACEHOLDER}"]])

    def test_a_line_that_is_not_needed_is_refused(self):
        self.assertEqual(listed([Item(["a::Old"], [])], "a::Old  why\na::gone  why"), [["a::Old", "a::gone"]])

    def test_a_module_is_left_out_only_if_it_is_hidden_and_named_internal(self):
        def paths(name, attrs):
            items = [
                {"name": "a", "inner": {"module": {"items": [1]}}},
                {"name": name, "inner": {"module": {"items": [2]}}, "attrs": attrs},
                {"name": "T", "inner": {"trait": {"items": []}}},
            ]
            index = {key: {"id": key, "crate_id": 0, **item} for key, item in enumerate(items)}
            return [item.paths[0] for item in all_items([{"root": 0, "index": index}])]

        hidden = [{"other": "#[doc(hidden)]"}]
        self.assertEqual(paths("internal", hidden), [])
        self.assertEqual(paths("internal", []), ["a::internal", "a::internal::T"])
        self.assertEqual(paths("other", hidden), ["a::other", "a::other::T"])


if __name__ == "__main__":
    unittest.main()

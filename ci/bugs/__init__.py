"""The suites of `ci/score`."""

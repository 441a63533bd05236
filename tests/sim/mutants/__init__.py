"""Measure the tests by the small bugs that they catch: `make mutants`."""

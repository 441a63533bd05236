"""Checks of the test suite itself: no file is left out, and no test measures time."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FILES = sorted(ROOT.glob("tests/**/test_*.py"))
_ELAPSED = re.compile(r"(monotonic|perf_counter|process_time|loop\.time)(_ns)?\(\) - ")


@pytest.mark.timeout(600)
def test_every_test_file_is_collected() -> None:
    listing = subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-qq", "--assert=plain"],
        cwd=ROOT, capture_output=True, text=True, check=True,
    )  # fmt: skip

    collected = {ROOT / line.partition(":")[0] for line in listing.stdout.splitlines()}

    assert [file for file in FILES if file not in collected] == []


def test_no_test_measures_elapsed_time() -> None:
    """A busy machine fails such a test; bench/ measures time."""
    measuring = [
        f"{file.relative_to(ROOT)}:{node.lineno}"
        for file in FILES
        if _ELAPSED.search(source := file.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.BinOp) and _ELAPSED.match(ast.unparse(node).removeprefix("time."))
    ]

    assert measuring == []

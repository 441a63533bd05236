"""`make flaky` names a test that fails only once."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

SUITE = """
from pathlib import Path

def test_steady():
    pass

def test_fails_the_first_time():
    mark = Path(__file__).with_name("ran")
    has_run = mark.exists()
    mark.touch()
    assert has_run
"""


@pytest.mark.slow
def test_one_failure_in_two_runs_is_listed(tmp_path: Path) -> None:
    (tmp_path / "test_sample.py").write_text(SUITE)

    result = subprocess.run(
        [sys.executable, "-m", "tests.support.flaky", "--runs=2", "--load=1", f"--logs={tmp_path}",
         "--", f"--rootdir={tmp_path}", str(tmp_path)],
        cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False,
    )  # fmt: skip

    assert result.returncode == 1
    assert result.stdout.splitlines()[2:] == [
        "failed 1 of 2 times: test_sample::test_fails_the_first_time"
    ]

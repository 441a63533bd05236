"""Run tests or seeds in a process that has some bugs, and return those that fail.

A process that a test starts lacks the bugs, so its test catches nothing.
"""

from __future__ import annotations

import gc
import json
import os
import resource
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.sim.cluster.old_bugs import ROOT, OldBug, put_back

SEED = "seed "
_MEMORY_BYTES = 4 << 30  # a bug may fill a list without end
_TIMEOUT_S = 3600


def list_failures(checks: Sequence[str], bugs: Sequence[OldBug], limit: int = 1) -> list[str]:
    """Run checks until `limit` have failed. They are all paths of tests, or all `seed N`."""
    environment = os.environ | {"PYTHONHASHSEED": "0", "PYTHONDONTWRITEBYTECODE": ""}
    with tempfile.NamedTemporaryFile("r") as output:
        result = subprocess.run(
            [sys.executable, "-m", __name__, output.name],
            input=json.dumps([checks, bugs, limit]),
            cwd=ROOT,
            env=environment,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
        failures = output.read().splitlines()
    if result.returncode and not failures:
        raise RuntimeError(f"{checks} have no result:\n{result.stdout}{result.stderr}")
    return failures


class _Recorder:
    """A plugin of pytest that writes down each failed test, or its file."""

    def __init__(self, output) -> None:
        self._output = output

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.failed:
            print(report.nodeid.partition("[")[0], file=self._output, flush=True)

    pytest_collectreport = pytest_runtest_logreport


def _run_seeds(checks: list[str], limit: int, output) -> None:
    from tests.sim.cluster.schedule import Schedule  # noqa: PLC0415 - after the bugs
    from tests.sim.cluster.world import World  # noqa: PLC0415

    gc.freeze()
    for check in checks:
        try:
            World(int(check.removeprefix(SEED))).run(lambda world: Schedule(world).run())
        except Exception:
            print(check, file=output, flush=True)
            if not (limit := limit - 1):
                return
        gc.collect()


def _main() -> int:
    checks, bugs, limit = json.load(sys.stdin)
    resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES, _MEMORY_BYTES))
    put_back(*(OldBug(*bug) for bug in bugs))
    with Path(sys.argv[1]).open("w") as output:
        if checks[0].startswith(SEED):
            _run_seeds(checks, limit, output)
            return 0
        options = ["-q", "--tb=no", "-p", "no:cacheprovider", f"--maxfail={limit}"]
        options += ["--main-tests", "--ignore=tests/sim/cluster/test_seeds.py"]  # in processes
        return pytest.main([*options, *checks], [_Recorder(output)])


if __name__ == "__main__":
    sys.exit(_main())

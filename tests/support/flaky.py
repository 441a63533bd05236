"""Repeat tests under CPU load, and list each test that failed: `make flaky`.

python -m tests.support.flaky --runs 10 --load 2 -- PYTEST_ARGUMENTS
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from xml.etree import ElementTree

# The loop exits with its parent, also after kill -9.
_BUSY_LOOP = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: pass"
_TESTS_FAILED = 1


@contextmanager
def cpu_load(processes: int) -> Iterator[None]:
    """Run this many busy processes during the block."""
    with ExitStack() as stack:
        for _ in range(processes):
            process = stack.enter_context(subprocess.Popen([sys.executable, "-c", _BUSY_LOOP]))
            stack.callback(process.kill)
        yield


def run_once(arguments: Sequence[str], log: Path) -> set[str]:
    """Run pytest with its output in `log`; return the tests that failed."""
    report = log.with_suffix(".xml")
    with log.open("wb") as output:
        result = subprocess.run(
            [sys.executable, "-m", "pytest", f"--junit-xml={report}", *arguments],
            stdout=output, stderr=subprocess.STDOUT, check=False,
        )  # fmt: skip
    if result.returncode not in {0, _TESTS_FAILED}:
        sys.exit(f"pytest could not run the tests: see {log}")
    return {
        f"{case.get('classname')}::{case.get('name')}"
        for case in ElementTree.parse(report).iter("testcase")
        if any(child.tag in {"failure", "error"} for child in case)
    }


def main() -> int:
    """Run the tests repeatedly; return 1 if any failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--load", type=int, default=2, help="number of busy processes")
    parser.add_argument("--logs", type=Path, default=Path("build/flaky"))
    parser.add_argument("arguments", nargs="*", help="for pytest")
    options = parser.parse_args()
    options.logs.mkdir(parents=True, exist_ok=True)
    failures: Counter[str] = Counter()
    with cpu_load(options.load):
        for run in range(1, options.runs + 1):
            log = options.logs / f"{run}.log"
            failed = run_once(options.arguments, log)
            failures.update(failed)
            sys.stdout.write(f"run {run} of {options.runs}: {len(failed)} failed ({log})\n")
            sys.stdout.flush()
    for test, count in failures.most_common():
        sys.stdout.write(f"failed {count} of {options.runs} times: {test}\n")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())

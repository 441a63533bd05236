"""Say whether the long suites have passed on the current commit, or store their durations."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from tests.suite.full_run import suites
from tests.suite.full_run.record import NoRepository, Record, identify_tree

_MAX_LISTED_FILES = 10


def show_status(root: Path, required: list[str]) -> bool:
    """Print each suite's results, and return whether the required suites have passed."""
    tree = identify_tree(root)
    passed = {suite for suite in suites.SUITES if _show_suite(root, tree, suite)}
    if tree != identify_tree(root, "HEAD"):
        print("These results include uncommitted changes. Commit them, and the results stay.")
        return False
    return passed.issuperset(required)


def _show_suite(root: Path, tree: str, suite: str) -> bool:
    files, results = suites.list_files(root, suite), Record(root, tree, suite).read()
    failed = [result for result in results.values() if result.failure]
    missing = [file for file in files if file not in results]
    for result in failed:
        print(f"FAILED {result.failure}\n")
    verdict = "failed" if failed else "not finished" if missing else "passed"
    passed = sum(not result.failure for result in results.values())
    print(f"make test-{suite}: {verdict}. {passed} of {len(files)} files have passed.")
    for result in failed:
        print(f"  failed: {result.file}")
    for file in missing if len(missing) <= _MAX_LISTED_FILES else ():
        print(f"  no result: {file}")
    return not failed and not missing


def store_durations(root: Path) -> None:
    """Write the seconds of the files that have passed on this tree."""
    tree = identify_tree(root)
    results = {suite: Record(root, tree, suite).read().values() for suite in suites.SUITES}
    suites.write_durations(
        root,
        {suite: {x.file: x.seconds for x in results[suite] if not x.failure} for suite in results},
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=("status", "durations"))
    parser.add_argument("--release", action="store_true", help="also require the other suites")
    args = parser.parse_args()
    try:
        if args.action == "durations":
            store_durations(Path.cwd())
            return 0
        return (
            0 if show_status(Path.cwd(), [*suites.SUITES] if args.release else [suites.ALL]) else 1
        )
    except NoRepository as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())

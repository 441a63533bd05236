"""`python -m tests.sim.mutants`: show which test or seed catches each of 40 small bugs.

Each bug first meets the unit tests of its folder. The survivors then meet the other tests of
`make test` and the seeds together, since these take minutes. A failure counts for a bug only if
that bug alone causes it.
"""

from __future__ import annotations

import argparse
import sys
from functools import cache, partial
from pathlib import Path

from tests.sim.cluster.old_bugs import ROOT
from tests.sim.mutants.draw import Mutant
from tests.sim.mutants.selection import select_mutants
from tests.sim.mutants.trial import SEED, list_failures

# The tests of `make test` that run the six areas without daemons, in the order of their cost.
_FOLDERS = (
    ("tests/unit/manager",),
    ("tests/unit/agent/tasks", "tests/unit/engine/containers", "tests/unit/skep/api"),
    ("tests/formats", "tests/record", "tests/rpc"),
    ("tests/stateful",),
    ("tests/sim/cluster",),
)
_SEEDS_AT_ONCE = 10
_FAILURES_AT_ONCE = 20

report = partial(print, flush=True)


@cache
def _fails_anyway(check: str) -> bool:
    if has_failed := bool(list_failures([check], [])):
        report(f"{check} fails without a bug, and does not count")
    return has_failed


def _is_caught(mutant: Mutant, checks: list[str]) -> bool:
    failures = list_failures(checks, [mutant.bug]) if checks else []
    if is_caught := bool(failures) and not _fails_anyway(failures[0]):
        report(f"caught: {mutant.name}\n    by {failures[0]}")
    return is_caught


def _list_folder_tests(source: Path) -> list[str]:
    """Return the unit tests of a file's folder, and of the folder around a core; its own first."""
    folder = ROOT / "tests/unit" / source.parent
    files = sorted(folder.glob("test_*.py"))
    files += sorted(folder.parent.glob("test_*.py")) if folder.name == "core" else ()
    files.sort(key=lambda file: source.stem not in file.stem)
    return [str(file.relative_to(ROOT)) for file in files]


def _try_together(mutants: list[Mutant], checks: list[str], limit: int) -> list[Mutant]:
    """Return the mutants that survive the checks."""
    while mutants and (failures := list_failures(checks, [m.bug for m in mutants], limit)):
        survivors = [mutant for mutant in mutants if not _is_caught(mutant, failures)]
        if survivors == mutants:
            report(f"no single bug explains the failure of {failures}")
            break
        mutants = survivors
    return mutants


def main() -> int:
    """Try the selected mutants; return 1 if one is missed."""
    parser = argparse.ArgumentParser(prog="tests.sim.mutants", description=__doc__)
    parser.add_argument("--draw", type=int, default=1, help="seed that draws the bugs")
    parser.add_argument("--seeds", type=int, default=50, help="number of the cluster's seeds")
    parser.add_argument("--only", action="append", help="try only bugs whose name has this text")
    parser.add_argument("--list", action="store_true", help="only print the bugs")
    options = parser.parse_args()
    mutants, equivalent = select_mutants(options.draw)
    mutants = [m for m in mutants if any(text in m.name for text in options.only or [""])]
    if options.list:
        report(*(mutant.name for mutant in mutants), sep="\n")
        return 0
    missed = [m for m in mutants if not _is_caught(m, _list_folder_tests(Path(m.bug.path)))]
    report(f"{len(missed)} bugs have passed the tests of their folders")
    for folders in _FOLDERS:
        missed = _try_together(missed, [*folders], _FAILURES_AT_ONCE)
    report(f"{len(missed)} bugs have passed all tests")
    seeds = [f"{SEED}{number + 1}" for number in range(options.seeds)]
    for start in range(0, len(seeds), _SEEDS_AT_ONCE):
        missed = _try_together(missed, seeds[start : start + _SEEDS_AT_ONCE], 1)
    for mutant in missed:
        report(f"MISSED: {mutant.name}")
    report(f"{len(missed)} of {len(mutants)} bugs were missed; {len(equivalent)} were equivalent")
    return int(bool(missed))


if __name__ == "__main__":
    sys.exit(main())

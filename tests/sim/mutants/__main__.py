"""`python -m tests.sim.mutants`: show which test or seed catches each of 40 small bugs.

Each bug first meets the unit tests of its folder. The survivors then meet the other tests of
`make test` and the seeds together, since these take minutes. A failure counts for a bug only if
that bug alone causes it.
"""

from __future__ import annotations

import argparse
import sys
from functools import partial
from pathlib import Path

from tests.sim.cluster.old_bugs import ROOT
from tests.sim.mutants.draw import Mutant
from tests.sim.mutants.selection import select_mutants
from tests.sim.mutants.trial import SEED, list_failures

# The tests of `make test` that run the six areas without daemons, in the order of their cost.
_FOLDERS = (
    ("tests/unit/manager",),
    ("tests/unit/agent/tasks", "tests/unit/engine/containers", "tests/unit/skep/api"),
    ("tests/formats", "tests/record", "tests/rpc", "tests/contract/test_vault_reader.py"),
    ("tests/stateful",),
    ("tests/sim/cluster",),
)
_SEEDS_AT_ONCE = 10
_FAILURES_AT_ONCE = 20

_sound_checks: set[str] = set()
report = partial(print, flush=True)


def _list_real_failures(checks: list[str], mutants: list[Mutant], limit: int = 1) -> list[str]:
    """Return the checks that the mutants break. It ends the run if one fails without them."""
    failures = list_failures(checks, [mutant.bug for mutant in mutants], limit) if checks else []
    if unproven := [*dict.fromkeys(check for check in failures if check not in _sound_checks)]:
        if broken := list_failures(unproven, []):
            sys.exit(f"{broken[0]} fails without a bug")
        _sound_checks.update(unproven)
    return failures


def _is_caught(mutant: Mutant, checks: list[str]) -> bool:
    if failures := _list_real_failures([*dict.fromkeys(checks)], [mutant]):
        report(f"caught: {mutant.name}\n    by {failures[0]}")
    return bool(failures)


def _list_folder_tests(source: Path) -> list[str]:
    """Return the unit tests of a file's folder, and of the folder around a core; its own first."""
    folder = ROOT / "tests/unit" / source.parent
    files = sorted(folder.glob("test_*.py"))
    files += sorted(folder.parent.glob("test_*.py")) if folder.name == "core" else ()
    files.sort(key=lambda file: source.stem not in file.stem)
    return [str(file.relative_to(ROOT)) for file in files]


def _try_together(mutants: list[Mutant], checks: list[str], limit: int) -> list[Mutant]:
    """Return the mutants that survive the checks."""
    while mutants and (failures := _list_real_failures(checks, mutants, limit)):
        survivors = [mutant for mutant in mutants if not _is_caught(mutant, failures)]
        if survivors == mutants:
            report(f"no single bug explains the failure of {failures}")
        if survivors == mutants or len(failures) < limit:  # a run below the limit was complete
            return survivors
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

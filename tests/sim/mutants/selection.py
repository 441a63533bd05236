"""The 40 bugs: seven chosen ones, and 33 that a seed draws from six areas."""

from __future__ import annotations

from tests.sim.cluster.old_bugs import OLD_BUGS
from tests.sim.mutants.draw import Mutant, draw

_CHOSEN = (
    *("leaked-memory", "ignored-session", "ignored-failure", "one-sided-guard"),
    *("kept-secret", "sequence-gap", "newer-duplicate"),
)
_AREAS = (
    (6, ("manager/scheduler/**/*.py",)),
    (6, ("manager/dispatcher/**/*.py",)),
    (6, ("manager/state/*.py", "manager/state/core/*.py")),
    (5, ("manager/releases/*.py",)),
    (
        5,
        (
            "skep/api/writer*.py",
            "engine/containers/writers.py",
            "engine/containers/exclusive_mounts.py",
            "agent/tasks/claimed_volumes.py",
            "manager/orchestrator/claims/**/*.py",
        ),
    ),
    (5, ("manager/secrets/**/*.py",)),
)
# The mutants that cannot change any result, with the proof. The next in the draw replaces each.
EQUIVALENT = {
    "manager/secrets/rotate.py change: `table is SERVICES and isinstance(before, Service) and "
    "isinstance(after, Service)` becomes `isinstance(before, Service) and "
    "isinstance(after, Service)`": "no other table holds services",
}


def select_mutants(seed: int) -> tuple[list[Mutant], list[Mutant]]:
    """Return the mutants to try, and the equivalent ones that the draw has passed over."""
    selected, equivalent = [Mutant(name, OLD_BUGS[name]) for name in _CHOSEN], []
    for count, patterns in _AREAS:
        total, mutants = len(selected) + count, iter(draw(patterns, seed))
        while len(selected) < total:
            mutant = next(mutants)
            (equivalent if mutant.name in EQUIVALENT else selected).append(mutant)
    return selected, equivalent

"""Print hazards: a plan's warnings that a deploy, rollback or drain risks downtime or data loss."""

from __future__ import annotations

from collections.abc import Iterable

from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.client.output.terminal import colored, print_error


def merge_hazards(first: Iterable[Hazard], second: Iterable[Hazard]) -> list[Hazard]:
    """Return the hazards of both lists, most severe kind first, and unknown kinds last."""
    ranks = {kind.value: rank for rank, kind in enumerate(HazardKind)}
    return sorted([*first, *second], key=lambda hazard: ranks.get(hazard.Kind, len(ranks)))


def print_hazards(hazards: Iterable[Hazard]) -> None:
    """Write each hazard and its remedy to the standard error; as a warning, unless it blocks."""
    for hazard in hazards:
        title = f"{'Hazard' if hazard.Name else 'Warning'} ({hazard.Kind}):"
        title = colored(title, "red" if hazard.Name else "yellow")
        print_error(f"{title} {hazard.Object}: {hazard.Message}\n  Remedy: {hazard.Remedy}")
        if hazard.Name:
            print_error(f"  Name: {hazard.Name}")

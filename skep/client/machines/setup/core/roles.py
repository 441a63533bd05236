"""Choose which of the new nodes become managers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import Node, NodeRole

WANTED_MANAGERS: Final = 3


def choose_managers(manager_count: int, eligible: Sequence[str]) -> Sequence[str]:
    """Return the first machines that lead to three managers; none if there are too few.

    Two managers are worse than one, since the loss of either stops the cluster.
    """
    missing_count = WANTED_MANAGERS - manager_count
    return eligible[:missing_count] if 0 < missing_count <= len(eligible) else ()


def explain_default_role(manager_count: int, chosen: Sequence[str], name: str) -> str:
    """Return why a machine that could be a manager gets its role."""
    if name in chosen:
        return "three managers survive the loss of one"
    if manager_count + len(chosen) >= WANTED_MANAGERS:
        return f"the cluster has enough managers with {manager_count + len(chosen)}"
    return "two managers would be less safe than one"


def advise_on_managers(nodes: Sequence[Node]) -> list[str]:
    """Return the advice for a cluster that would not survive the loss of a manager."""
    workers = [node for node in nodes if node.Spec.Role != NodeRole.MANAGER]
    missing_count = WANTED_MANAGERS - (len(nodes) - len(workers))
    if missing_count == 1:
        return ["With two managers, the loss of either stops the cluster: add a third."]
    if missing_count > 1 and sum(SSH_DESTINATION.is_set(n.Spec.Labels) for n in workers) > 1:
        return [
            "The cluster has one manager. To survive its loss, promote two workers that all nodes "
            "can reach: skep node add --manager USER@HOST USER@HOST"
        ]
    return []

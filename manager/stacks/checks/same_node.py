"""Refuse a deploy whose services with `skep.same-node` cannot run on one node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from manager.orchestrator.claims.core.consumers import State, VolumeConsumer
from manager.orchestrator.claims.core.node_choice import (
    iter_nodes_with_capacity,
    list_suitable_nodes,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.orchestrator.claims.core.same_node import (
    LEAVE_HINT,
    explain_no_member_node,
    is_member,
    list_member_claims,
    list_members,
)
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark


def check_same_node(comparison: Comparison) -> Iterator[Remark]:
    """Check a deploy that gives a service the label.

    Other deploys pass, so that a stack which a recovery has split can still get a fix.
    """
    tx, stack = comparison.tx, comparison.stack
    members = [m for m in list_members(tx, stack) if m.name not in comparison.pruned_names]
    old_names = {name for name, spec in comparison.before.items() if is_member(spec)}
    if all(member.name in old_names for member in members):
        return
    if reason := _explain_refusal(tx, members):
        yield Remark.error(f"stack {stack}", reason)


def _explain_refusal(state: State, members: Sequence[VolumeConsumer]) -> str:
    claims = list_member_claims(state, members)
    if others := [claim for claim in claims if claim.node_id != claims[0].node_id]:
        home, other = get_hostname(state, claims[0]), others[0]
        source = next(iter(other.sources), other.name)
        move = (
            f"copy it, and use `skep volume set-home {other.name} {home}`"
            if source.startswith("/")
            else f"use `skep volume move {source} {home}`"
        )
        return (
            f"its services must run on one node, but {claims[0].name} is on {home}, and "
            f"{other.name} on {get_hostname(state, other)}: {move}; or {LEAVE_HINT}"
        )
    nodes = list_suitable_nodes(state, members)
    if claims or next(iter_nodes_with_capacity(state, members, nodes), None) is not None:
        return ""  # the scheduler's dry run checks the data's node
    requirement = "has room for all" if nodes else "meets all their constraints"
    return explain_no_member_node(members, requirement)

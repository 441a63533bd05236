"""Findings about an unfinished `skep cluster upgrade`, `skep node add` or `skep node rm`.

The managers see only the labels of these commands, and not whether a command still runs. So recent
work counts as a change in progress, and older work as a warning.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.reporting.finding import FindingSubject, format_span
from manager.state.core.query import View
from manager.state.objects.node import Node
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.cluster.machines import (
    CLAIM_LABEL,
    CLAIM_VALUE,
    JOINING_LABEL,
    LONG_HEARTBEAT_NS,
    REMOVING_LABEL,
)
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeAvailability, NodeRole
from skep.process.times import SECOND_NS

# A little longer than the commands wait for one node by default.
_STALLED_AFTER_NS: Final = 180 * SECOND_NS


def check_upgrade(view: View, now_ns: int) -> Iterator[Finding]:
    """Report an upgrade that is running, or that has stopped before its end."""
    for cluster in view.clusters:
        if not (claim := CLAIM_VALUE.fullmatch(cluster.spec.Labels.get(CLAIM_LABEL, ""))):
            continue
        node = view.nodes.get(claim[1])
        name = claim[1] if node is None else node.display_name
        period_ns = cluster.spec.Dispatcher.HeartbeatPeriod
        # An upgrade that gives up on a node restores the period, and keeps its claim.
        is_period_long = period_ns >= LONG_HEARTBEAT_NS
        if is_period_long and now_ns - cluster.meta.updated_ns < _STALLED_AFTER_NS:
            level, reason = Level.PROGRESS, "upgrading"
            message = f"an upgrade has reached {name}; if its command has ended, run it again"
        else:
            level, reason = Level.WARNING, "upgrade-unfinished"
            message = f"an upgrade is unfinished at {name}: run its command again"
        if is_period_long and period_ns > int(claim[3]):
            message += f"; until it ends, a lost node is noticed after {format_span(3 * period_ns)}"
        yield FindingSubject("cluster").report(level, reason, message, "skep cluster upgrade")


def check_joins(view: View, now_ns: int) -> Iterator[Finding]:
    """Report the nodes that `skep node add` has joined as paused, and has not activated."""
    for node in view.nodes.scan():
        if node.spec.Availability != NodeAvailability.PAUSE or not _is_joining(view, node):
            continue
        if now_ns - node.meta.created_ns < _STALLED_AFTER_NS:
            level, reason = Level.PROGRESS, "joining"
            message = "it is paused while it is being added; if that command has ended, repeat it"
        else:
            level, reason = Level.WARNING, "join-unfinished"
            message = "it is paused and gets no tasks: repeat the command that adds it"
        # Only administrators may read the node's destination.
        command = "skep node add USER@HOST"
        yield FindingSubject("node", node.display_name).report(level, reason, message, command)


def check_removals(view: View, now_ns: int) -> Iterator[Finding]:
    """Report the nodes that `skep node rm` has begun to remove. Its last steps need the client."""
    for node in view.nodes.scan():
        if REMOVING_LABEL not in node.spec.Labels:
            continue
        name = node.display_name
        if now_ns - node.meta.updated_ns < _STALLED_AFTER_NS or _is_being_emptied(view, node):
            level, reason = Level.PROGRESS, "removing"
            message = "it is being removed; if that command has ended, repeat it"
        else:
            level, reason = Level.WARNING, "removal-unfinished"
            message = "its removal is unfinished: repeat it, or keep it with `skep node activate`"
        yield FindingSubject("node", name).report(level, reason, message, f"skep node rm {node.id}")


def _is_being_emptied(view: View, node: Node) -> bool:
    return (node.drain is not None and node.drain.state.is_active) or any(
        move.is_active and (node.id in move.drains or node.id == move.source_node_id)
        for move in view.unfiltered.volume_operations
    )


def _is_joining(view: View, node: Node) -> bool:
    if node.spec.Role != NodeRole.WORKER or view.unfiltered.tasks.count(node=node.id):
        return False
    if node.spec.Labels:
        return JOINING_LABEL in node.spec.Labels
    # A join request has no labels, so the command may have ended before it could set any.
    return any(SSH_DESTINATION.name in other.spec.Labels for other in view.nodes.scan())

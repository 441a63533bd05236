"""The findings of `skep status` about WireGuard. Nodes report their own interfaces' faults."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.queries.node_status import get_node_name
from manager.wireguard.core.progress import (
    Members,
    describe_unreachable,
    explain_rotation,
    explain_switch,
    iter_unreachable_pairs,
)
from manager.wireguard.core.reports import UNREACHABLE_GRACE_S, Member, Observed, list_members
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.types.monitoring.node_health import HealthReport
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.networking.wireguard import WireGuardPhase as Phase

_MAX_FINDINGS: Final = 10
_COMMAND: Final = "skep wireguard status"
_CLUSTER: Final = FindingSubject("cluster")


def check_wireguard(
    view: View, observed: Observed | None, health: Mapping[str, HealthReport]
) -> Iterator[Finding]:
    """Report what a switch or rotation waits for, and the nodes that WireGuard does not connect.

    observed:  None except on the leader.
    """
    view = view.unfiltered
    cluster = next(iter(view.clusters), None)
    if observed is None or cluster is None or cluster.wireguard.phase is Phase.OFF:
        return
    members, phase = list_members(view.nodes.scan()), cluster.wireguard.phase
    if reasons := explain_switch(cluster, members, observed):
        is_enabled = WIREGUARD.read(cluster.spec.Labels)
        goal = "on, and not all traffic is encrypted yet" if is_enabled else "off"
        message = f"WireGuard is being switched {goal} (phase {phase})"
        yield _CLUSTER.report(Level.PROGRESS, "wireguard-switching", message, _COMMAND)
    elif reasons := explain_rotation(members, observed):
        message = f"WireGuard waits for {'; '.join(reasons)}"
        yield _CLUSTER.report(Level.PROGRESS, "wireguard-rotating", message, _COMMAND)
    level = Level.ERROR if phase.carries_traffic else Level.WARNING
    port = WIREGUARD_PORT.read(cluster.spec.Labels)
    pairs = iter_unreachable_pairs(members, observed, UNREACHABLE_GRACE_S)
    if phase.carries_traffic:  # the nodes' probes then travel inside WireGuard
        pairs = (pair for pair in pairs if not _has_broken_path(pair, health))
    for pair in islice(pairs, _MAX_FINDINGS):
        message = describe_unreachable(pair, port)
        yield _CLUSTER.report(level, "wireguard-unreachable", message, _COMMAND)
    yield from _check_refused_nodes(view, observed)
    yield from _check_refused_keys(view, observed)
    if phase is Phase.ON:
        yield from _check_down_nodes(members)


def _has_broken_path(pair: tuple[Member, Member], health: Mapping[str, HealthReport]) -> bool:
    ids = {member.node.id for member in pair}
    paths = (path for id_ in ids & health.keys() for path in health[id_].broken_paths)
    return any(path.node_id in ids and path.fault.is_closed for path in paths)


def _check_refused_nodes(view: View, observed: Observed) -> Iterator[Finding]:
    for node_id, release in islice(observed.refused.items(), _MAX_FINDINGS):
        message = (
            f"it runs Skep {release}, which cannot encrypt its traffic with WireGuard, so the "
            "managers refuse it: upgrade it to 0.4.0 or later"
        )
        subject = FindingSubject("node", get_node_name(view, node_id))
        yield subject.report(Level.ERROR, "wireguard-unsupported", message, "skep node ls")


def _check_refused_keys(view: View, observed: Observed) -> Iterator[Finding]:
    refused = (item for item in observed.reports.items() if item[1].is_key_refused)
    for node_id, report in islice(refused, _MAX_FINDINGS):
        subject = FindingSubject("node", get_node_name(view, node_id))
        yield subject.report(Level.ERROR, "wireguard-key-refused", report.content.Error, _COMMAND)


def _check_down_nodes(members: Members) -> Iterator[Finding]:
    late = (m for m in members.values() if m.is_down and not m.stored.is_encrypted)
    if names := [member.node.display_name for member in late]:
        message = (
            f"WireGuard was switched on without {join_names(names)}: a node that was down sends "
            "in the clear until it reaches a manager. Bring it back, or keep it off"
        )
        yield _CLUSTER.report(Level.WARNING, "wireguard-missed", message, _COMMAND)

"""Derive the stored facts about each node from its report."""

from __future__ import annotations

from collections.abc import Iterator

from manager.wireguard.core.progress import Members
from manager.wireguard.core.reports import Member, Observed
from skep.api.types.networking.wireguard import WireGuardPhase as Phase


def iter_readiness_changes(
    members: Members, observed: Observed
) -> Iterator[tuple[str, dict[str, object]]]:
    """Yield each node whose `is_ready` or `is_encrypted` must change, with the new values."""
    ready_ids = {id_ for id_ in members.keys() & observed.reports if members[id_].stored.is_ready}
    for node_id, member in members.items():
        has_confirmed = observed.get_report(node_id, observed.settings_version) is not None
        is_encrypted = observed.phase is Phase.ON and (member.stored.is_encrypted or has_confirmed)
        is_ready = _is_ready(member, ready_ids, observed)
        if (is_ready, is_encrypted) != (member.stored.is_ready, member.stored.is_encrypted):
            yield node_id, {"is_ready": is_ready, "is_encrypted": is_encrypted}


def _is_ready(member: Member, ready_ids: set[str], observed: Observed) -> bool:
    """Return whether a node has reached a ready node, and still has its interface.

    Later partitions are left to `manager/health`, which also knows the tasks' alternatives.
    """
    if not observed.phase.carries_traffic:
        return True
    if not member.stored.public_key:
        return False
    if member.stored.is_ready:
        report = observed.get_report(member.node.id)
        if report is None:  # a node that is down has not shown that it can make the switch
            return not member.is_down or member.stored.is_encrypted
        return not report.Error or bool(report.Implementation)
    report = observed.get_report(member.node.id, observed.key_version)
    if report is None or report.Error:
        return False
    return not ready_ids or not ready_ids <= report.UnreachablePeers

"""Find what a switch or a key rotation waits for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from manager.reporting.finding import join_names
from manager.state.objects.cluster import Cluster
from manager.state.queries.node_release import has_engine_0_4
from manager.wireguard.core.reports import Member, Observed
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from skep.process.printable import sanitize_line

_MAX_SENTENCES: Final = 10

Members = Mapping[str, Member]


def list_unconfirmed(members: Members, observed: Observed, version: int) -> list[Member]:
    """Return the members that may carry traffic, and have not confirmed a version."""
    return [m for id_, m in members.items() if not (m.is_down or observed.get_report(id_, version))]


def list_broken(members: Members, observed: Observed) -> list[Member]:
    """Return the members that may carry traffic, and report that their interface does not work."""
    reports = ((member, observed.get_report(id_)) for id_, member in members.items())
    return [member for member, report in reports if report and report.Error and not member.is_down]


def iter_unreachable_pairs(
    members: Members, observed: Observed, min_age_s: float = 0.0
) -> Iterator[tuple[Member, Member]]:
    """Yield each pair of working members once, if either of the two does not reach the other."""
    broken_ids = {member.node.id for member in list_broken(members, observed)}
    working = {id_ for id_, member in members.items() if not member.is_down} - broken_ids
    seen: set[frozenset[str]] = set()
    latest_s = observed.now_s - min_age_s
    for node_id in sorted(working & observed.reports.keys()):
        since_s = observed.reports[node_id].unreachable_since_s
        # While the interfaces come up, every node lists every other.
        if min(since_s.values(), default=latest_s) > latest_s:
            continue
        for peer_id in sorted(since_s.keys() & working):
            pair = frozenset((node_id, peer_id))
            if since_s[peer_id] <= latest_s and pair not in seen:
                seen.add(pair)
                yield members[node_id], members[peer_id]


def list_relayed(members: Members, observed: Observed) -> list[Member]:
    """Return the members that may carry traffic, and reach another one only through a relay."""
    up = {id_: member for id_, member in members.items() if not member.is_down}
    reports = ((member, observed.get_report(id_)) for id_, member in up.items())
    return [member for member, report in reports if report and report.RelayedPeers.keys() & up]


def is_connected(members: Members, observed: Observed) -> bool:
    """Return whether all members that may carry traffic know each other, and reach each other."""
    version = max(observed.settings_version, observed.key_version)
    return (
        all(member.is_down or member.stored.public_key for member in members.values())
        and not list_unconfirmed(members, observed, version)
        and not list_broken(members, observed)
        and next(iter_unreachable_pairs(members, observed), None) is None
    )


def is_encrypted(cluster: Cluster, members: Members, observed: Observed) -> bool:
    """Return whether no node that may carry traffic sends or accepts it outside WireGuard."""
    return cluster.wireguard.phase is Phase.ON and not _list_unencrypted(members, observed)


def _list_unencrypted(members: Members, observed: Observed) -> list[Member]:
    up = (member for member in members.values() if not member.is_down)
    return [m for m in up if not m.stored.is_encrypted or m.node.id in observed.refused]


def explain_switch(cluster: Cluster, members: Members, observed: Observed) -> list[str]:
    """Return what the switch waits for; [] if it is complete."""
    phase, is_enabled = cluster.wireguard.phase, WIREGUARD.read(cluster.spec.Labels)
    if is_enabled and phase is Phase.ON:
        return _explain_unconfirmed(_list_unencrypted(members, observed), observed, "the phase on")
    if not is_enabled and phase is Phase.OFF:
        return []
    unconfirmed = list_unconfirmed(members, observed, observed.settings_version)
    reasons = _explain_unconfirmed(unconfirmed, observed, f"the phase {phase}")
    if is_enabled:
        broken = list_broken(members, observed)[:_MAX_SENTENCES]
        reasons += [_describe_error(member, observed) for member in broken]
    if is_enabled and phase is Phase.PREPARING:
        port = WIREGUARD_PORT.read(cluster.spec.Labels)
        pairs = islice(iter_unreachable_pairs(members, observed), _MAX_SENTENCES)
        reasons += sorted(describe_unreachable(pair, port) for pair in pairs)
    return [*dict.fromkeys(reasons)] or ["the nodes' next reports"]


def explain_rotation(members: Members, observed: Observed) -> list[str]:
    """Return what the key rotations wait for; [] if no node that is up needs a new key."""
    rotating = [m for m in members.values() if not m.is_down and m.stored.is_rotating]
    if not rotating:
        return []
    away = [m for id_, m in members.items() if not m.is_down and id_ not in observed.reports]
    return [
        f"new keys of {_join(rotating)}",
        *_explain_unconfirmed(away, observed, "the new keys"),
        *(_describe_error(m, observed) for m in list_broken(members, observed)[:_MAX_SENTENCES]),
    ]


def describe_unreachable(pair: tuple[Member, Member], port: int) -> str:
    """Name a pair of nodes that do not reach each other, the port, and the remedy."""
    first, second = sorted(f"{m.node.display_name} ({m.node.data_path_address})" for m in pair)
    return sanitize_line(
        f"{first} and {second} do not reach each other through WireGuard: allow UDP port {port} "
        "to one of them, or from both to a manager"
    )


def _explain_unconfirmed(members: list[Member], observed: Observed, subject: str) -> list[str]:
    old = [m for m in members if m.node.id in observed.refused or not has_engine_0_4(m.node)]
    old_ids = {member.node.id for member in old}
    current = [member for member in members if member.node.id not in old_ids]
    away = [member for member in current if member.node.id not in observed.reports]
    slow = [member for member in current if member.node.id in observed.reports]
    sentences = (
        (old, "an upgrade of {} to Skep 0.4.0 or later"),
        (away, f"the daemon of {{}} to connect, and to confirm {subject}"),
        (slow, f"{{}} to confirm {subject}"),
    )
    return [sentence.format(_join(group)) for group, sentence in sentences if group]


def _describe_error(member: Member, observed: Observed) -> str:
    error = observed.reports[member.node.id].content.Error
    return sanitize_line(f"the interface of {member.node.display_name} does not work: {error}")


def _join(members: list[Member]) -> str:
    return sanitize_line(join_names([member.node.display_name for member in members]))

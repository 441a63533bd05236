"""The members of replication groups, and the findings about their roles and their lag."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.orchestrator.claims.core.binding import find_slot_claim
from manager.orchestrator.claims.core.groups import list_role_claims
from manager.orchestrator.claims.core.member_data import has_joined, list_groups
from manager.orchestrator.claims.core.placement import get_hostname
from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.groups.core.group import Group, read_group
from manager.orchestrator.groups.core.switchovers import find_open_switchover
from manager.reporting.finding import FindingSubject, suggest_ps_command
from manager.state.core.query import View
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_up, may_keep_tasks
from manager.state.queries.replication import GroupMember, list_members
from manager.state.queries.targets import is_target
from manager.state.queries.volume_operations import list_claim_operations
from skep.api.labels.table.replication import REPLICATION_LAG, REPLICATION_SYNCED
from skep.api.progress import human_size
from skep.api.types.data.replication import MemberRole
from skep.api.types.monitoring.overview import Finding, GroupMemberStatus, GroupStatus, MemberState
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeAvailability
from skep.process.times import MINUTE_NS, SECOND_NS

Lags: TypeAlias = Mapping[str, Mapping[str, int]]
"""The standbys' lags in bytes, by node id and task id."""

_MAX_LAG_BYTES: Final = 64 << 20
_SETTLE_NS: Final = 30 * SECOND_NS
"""How long the members may take to follow a change of a task or of the primary."""
_FORMATION_NS: Final = 10 * MINUTE_NS


def list_group_statuses(view: View, lags: Lags, *, is_stale: bool = False) -> list[GroupStatus]:
    """Return the visible groups that have members. In a stale view, no role counts."""
    statuses = []
    for service in list_groups(view):
        members = [_describe(view.unfiltered, m, lags) for m in list_members(view, service)]
        if is_stale:
            members = [replace(m, State=MemberState.UNKNOWN, LagBytes=None) for m in members]
        statuses.append(GroupStatus(Service=service.spec.Name, Members=members))
    return [status for status in statuses if status.Members]


def check_replication(view: View, lags: Lags, now_ns: int) -> Iterator[Finding]:
    """Yield the findings about each visible group."""
    for service in list_groups(view):
        group = read_group(view, service, now_ns)
        restores = (o for m in group.members for o in _list_operations(view.unfiltered, m))
        # A restore of the whole group has its own findings, once it has stopped the members.
        is_restored = any(o.group and o.group.is_whole and o.stopped_ns for o in restores)
        if group.wanted_slots and not is_restored:
            yield from _check_group(view.unfiltered, group, lags)


def _describe(view: View, member: GroupMember, lags: Lags) -> GroupMemberStatus:
    task, claim = member.task, find_slot_claim(view, member.task)
    is_standby = member.is_up and member.role is MemberRole.STANDBY
    return GroupMemberStatus(
        Name=task.slot_name,
        Node=get_hostname(view, claim) if claim else get_node_name(view, task.node_id),
        State=_get_state(view, member),
        LagBytes=lags.get(task.node_id, {}).get(task.id) if is_standby else None,
    )


def _get_state(view: View, member: GroupMember) -> MemberState:
    node = view.nodes.get(member.task.node_id)
    if node is None or not is_target(member.task) or not (is_up(node) or node.is_serving):
        return MemberState.MISSING
    if member.role is not MemberRole.STANDBY:
        return MemberState.PRIMARY if member.is_primary else MemberState.UNKNOWN
    if not REPLICATION_SYNCED.is_set(member.task.service_labels):
        return MemberState.STANDBY
    return MemberState.SYNCED if member.is_synced else MemberState.UNSYNCED


def _check_group(view: View, group: Group, lags: Lags) -> Iterator[Finding]:
    statuses = [_describe(view, member, lags) for member in group.members]
    finding, change = _check_roles(group, statuses), _explain_change(view, group)
    if finding is not None and change:
        yield replace(
            finding, Level=Level.PROGRESS, Reason="roles-changing", Message=change, IsUnknown=False
        )
        return
    yield from filter(None, [finding])
    for member, status in zip(group.members, statuses, strict=True):
        yield from _check_member(view, group, member, status)


def _check_roles(group: Group, members: Sequence[GroupMemberStatus]) -> Finding | None:
    """Report a group that cannot take writes, or cannot keep them safe."""
    spec, states = group.service.spec, {member.State for member in members}
    subject, command = (
        FindingSubject("service", spec.Name),
        f"skep service logs --tail 20 {spec.Name}",
    )
    if len(primaries := [m.task.slot_name for m in group.members if m.is_primary]) > 1:
        message = f"{' and '.join(primaries)} each claim to be the primary"
        return subject.report(Level.ERROR, "several-primaries", message, command)
    is_unknown = MemberState.UNKNOWN in states
    report = subject.report_unknown if is_unknown else subject.report
    verb = "is known to be" if is_unknown else "is"
    if MemberState.PRIMARY not in states:
        return report(Level.ERROR, "no-primary", f"no member {verb} the primary", command)
    if len(group.wanted_slots) > 1 and not states & {MemberState.SYNCED, MemberState.STANDBY}:
        message = f"no standby {verb} synced: without one, writes wait or have only one copy"
        return report(Level.ERROR, "no-synced-standby", message, command)
    return None


def _explain_change(view: View, group: Group) -> str:
    """Return the planned change that excuses a group's roles for now; "" if there is none."""
    age_ns = group.now_ns - group.record.outage_ns
    claims = list_role_claims(view, group.service.spec.Name)
    if age_ns < _FORMATION_NS and all(c.last_role is MemberRole.UNKNOWN for c in claims):
        return "its members form the group"
    if any(_is_lost(view, member) for member in group.members):
        return ""
    is_planned = (
        is_updating(group.service)
        or bool(group.record.waits)
        or any(
            _list_operations(view, member)
            or not may_keep_tasks(view.nodes.get(_get_home_id(view, member)))
            for member in group.members
        )
    )
    if find_open_switchover(group) or (is_planned and age_ns < _SETTLE_NS):
        return "its roles change for an update, a drain or a move"
    return ""


def _check_member(
    view: View, group: Group, member: GroupMember, status: GroupMemberStatus
) -> Iterator[Finding]:
    spec, name = group.service.spec, status.Name + (status.Node and f" on {status.Node}")
    subject = FindingSubject("service", spec.Name, _get_home_id(view, member))
    logs = f"skep service logs --tail 20 {member.task.id}"
    is_new = group.now_ns - member.task.meta.updated_ns < _SETTLE_NS
    if _is_lost(view, member):
        command = f"skep node recover {status.Node} --dry-run"
        yield subject.report(Level.WARNING, "member-missing", f"{name} is lost", command)
    elif has_joined(group.service, member):
        if status.LagBytes is not None and status.LagBytes > _MAX_LAG_BYTES:
            message = f"{name} is {human_size(status.LagBytes)} behind the primary"
            yield subject.report(Level.WARNING, "replication-lag", message, logs)
        elif status.LagBytes is None and not member.is_primary and _owes_lag(group, member):
            message = f"the lag of {name} is unknown, since its probe gives no number"
            yield subject.report_unknown(Level.WARNING, "replication-lag", message, logs)
    elif status.State is MemberState.MISSING and _is_drained(view, member):
        message, command = f"{name} is stopped for a drain", f"skep node activate {status.Node}"
        yield subject.report(Level.WARNING, "member-missing", message, command)
    elif is_new or any(operation.stopped_ns for operation in _list_operations(view, member)):
        yield subject.report(Level.PROGRESS, "member-syncing", f"{name} is not synced yet", logs)
    elif status.State is MemberState.MISSING:
        message = f"{name} has no healthy task"
        yield subject.report(Level.WARNING, "member-missing", message, suggest_ps_command(spec))
    elif status.State is MemberState.UNKNOWN:
        message = f"the role of {name} is unknown"
        yield subject.report_unknown(Level.WARNING, "member-unknown", message, logs)
    elif group.primary:
        remedy = f"skep node recover --member {status.Name}"
        message = f"{name} is not synced; if it cannot catch up, use `{remedy}`"
        yield subject.report(Level.WARNING, "member-not-synced", message, logs)


def _is_drained(view: View, member: GroupMember) -> bool:
    """Return whether a member waits for its drained node, and does not move."""
    node = view.nodes.get(_get_home_id(view, member))
    is_drained = node is not None and node.spec.Availability == NodeAvailability.DRAIN
    return is_drained and not _list_operations(view, member)


def _owes_lag(group: Group, member: GroupMember) -> bool:
    """Return whether a standby has had time to report its lag to this leader."""
    if group.primary is None or not REPLICATION_LAG.is_set(member.task.service_labels):
        return False
    changed = member.task, group.primary.task, group.nodes[member.task.node_id]
    return all(group.now_ns - item.meta.updated_ns >= _SETTLE_NS for item in changed)


def _get_home_id(view: View, member: GroupMember) -> str:
    claim = find_slot_claim(view, member.task)
    return claim.node_id if claim else member.task.node_id


def _is_lost(view: View, member: GroupMember) -> bool:
    node = view.nodes.get(node_id := _get_home_id(view, member))
    return bool(node_id) and (node is None or not (is_up(node) or node.is_serving))


def _list_operations(view: View, member: GroupMember) -> list[VolumeOperation]:
    claim = find_slot_claim(view, member.task)
    return list_claim_operations(view, claim) if claim else []

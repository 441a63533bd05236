"""List the members of a replication group, with the roles that their nodes have reported."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.group import MemberWait
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_session, may_get_traffic
from manager.state.queries.targets import is_live_task, is_target
from skep.api.labels.replication import has_role_probe
from skep.api.labels.secret_variables import VariableSource, find_source
from skep.api.labels.table.databases import MEMBER_PROGRAM, MEMBER_SECRET
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState

_UNKNOWN = ReplicationStatus()


class GroupMember(Struct, frozen=True, kw_only=True):
    """One slot of a replication group.

    task:       the slot's running task, or else its newest task.
    is_up:      the task runs, is healthy and is not told to stop, and its node has a session.
    is_synced:  the member is up, and is a standby that could take over without loss.
    """

    slot: int
    task: Task
    role: MemberRole
    is_up: bool
    is_synced: bool

    @property
    def is_primary(self) -> bool:
        """Whether the member's role probe passes."""
        return self.role is MemberRole.PRIMARY


def is_replication_group(spec: ServiceSpec) -> bool:
    """Return whether a service has a role probe."""
    return has_role_probe(spec.Labels) and spec.Mode.Replicated is not None


def has_postgres_members(spec: ServiceSpec) -> bool:
    """Return whether a service is a group of Skep's own members for PostgreSQL."""
    container = spec.TaskTemplate.ContainerSpec
    is_member = container is not None and container.Command == [MEMBER_PROGRAM]
    return is_member and is_replication_group(spec)


def find_member_secret(spec: ServiceSpec) -> VariableSource | None:
    """Return the secret with which Skep's members for PostgreSQL authenticate each other."""
    container = spec.TaskTemplate.ContainerSpec
    for variable in container.Env if container and has_postgres_members(spec) else ():
        name, _, path = variable.partition("=")
        if name == f"{MEMBER_SECRET}_FILE":
            return find_source(spec.TaskTemplate, path)
    return None


def is_group_task(task: Task) -> bool:
    """Return whether a task runs a member, even if its service is no longer a group."""
    return bool(task.slot) and has_role_probe(task.service_labels)


def has_group(service: Service) -> bool:
    """Return whether a service is a group, or still has members of the group that it was."""
    is_group = service.group is not None or is_replication_group(service.spec)
    return is_group and not service.is_removed


def find_wait_to_stop(service: Service | None, task_id: str = "") -> MemberWait | None:
    """Return why a member's planned stop is held back; without a task, the most serious wait."""
    waits = {} if service is None or service.group is None else service.group.waits
    if task_id:
        return waits.get(task_id)
    return max(waits.values(), key=lambda wait: wait.is_stuck, default=None)


def get_replication_status(task: Task, node: Node | None) -> ReplicationStatus:
    """Return a task's role. It is unknown unless the task runs, and its node has a session."""
    if task.status.State is not TaskState.RUNNING or node is None or not has_session(node):
        return _UNKNOWN
    return task.status.Replication or _UNKNOWN


def describe_member(task: Task, node: Node | None) -> GroupMember:
    """Return the state of the member that a task runs."""
    status = get_replication_status(task, node)
    is_up = is_target(task) and node is not None and has_session(node)
    is_synced = is_up and status.Role is MemberRole.STANDBY and status.IsSynced
    return GroupMember(
        slot=task.slot, task=task, role=status.Role, is_up=is_up, is_synced=is_synced
    )


def list_members(state: View | Transaction, service: Service) -> list[GroupMember]:
    """Return a group's members in slot order. A slot that has no task yet is missing."""
    members = [
        describe_member(task, state.nodes.get(task.node_id))
        for task in state.tasks.by(service=service.id)
        if task.slot and (task.desired_state is not TaskState.REMOVE or is_live_task(task))
    ]
    return [*{member.slot: member for member in sorted(members, key=_rank)}.values()]


def _rank(member: GroupMember) -> tuple[int, bool, bool, int, str]:
    task = member.task
    is_running = member.is_up or member.role is not MemberRole.UNKNOWN
    is_wanted = task.desired_state <= TaskState.RUNNING
    return member.slot, is_running, is_wanted, task.meta.created_ns, task.id


def find_primary(members: Iterable[GroupMember]) -> GroupMember | None:
    """Return the primary; None if no member claims the role, or if several do."""
    primaries = [member for member in members if member.is_primary]
    return primaries[0] if len(primaries) == 1 else None


def find_serving_primary(state: View | Transaction, tasks: Iterable[Task]) -> Task | None:
    """Return the primary that clients reach, even if its node's daemon is away.

    Such a node's last report counts until a connected node reports a primary.
    """
    claims = [
        task
        for task in tasks
        if (task.status.Replication or _UNKNOWN).Role is MemberRole.PRIMARY
        and is_target(task)
        and may_get_traffic(state.nodes.get(task.node_id))
    ]
    claims = [task for task in claims if has_session(state.nodes.require(task.node_id))] or claims
    return claims[0] if len(claims) == 1 else None

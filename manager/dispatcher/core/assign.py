"""Compute a node's assignments: first the complete set, then incremental changes.

A task stays assigned until it is deleted, even after it has ended, because its container is kept
as long as the task. A secret or config is sent with the first task that uses it, and is removed
when the last such task has ended or has switched to another version of the secret or config.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import TypeAlias

from msgspec import Struct

from manager.allocator.core.tasks import has_addresses
from manager.dispatcher.core.driver_values import DriverValues
from manager.orchestrator.claims.core.mounts import rewrite_claimed_mounts
from manager.orchestrator.core.reload_progress import get_reload_number
from manager.state.core.command import Action
from manager.state.core.query import Rows, View
from manager.state.objects.interner import Interner
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.cluster_network import find_network, network_to_api
from manager.state.queries.image_registry import get_registry
from manager.state.queries.images import get_image
from manager.state.queries.rollouts import active_rollout, stable_service
from skep.api.labels.tasks import get_min_wire_version
from skep.api.types.cluster.assignments import (
    AssignedConfig,
    AssignedNetwork,
    AssignedSecret,
    AssignedTask,
    Confinement,
)
from skep.api.types.cluster_networks import ClusterNetwork, PortConfig
from skep.api.types.tasks import TaskSpec, TaskState
from skep.api.wire_version import VERSION
from skep.vault.core.sources import collect_labels, is_leased

AssignedObject: TypeAlias = AssignedTask | AssignedSecret | AssignedConfig | ClusterNetwork
AssignmentKey: TypeAlias = tuple[type[AssignedObject], str]
"""Kind and id of an assigned object."""


class AssignmentChange(Struct, frozen=True):
    """A change of a node's assignments. Secrets and configs precede the tasks that use them."""

    items: list[AssignedObject]
    removed: list[AssignmentKey]

    def __bool__(self) -> bool:
        return bool(self.items or self.removed)


class _SentTask(Struct, frozen=True, gc=False):
    """The fields that were sent for a task. A change of these fields may require a resend."""

    desired_state: TaskState
    networks: list[TaskNetwork]
    ports: list[PortConfig]
    spec: TaskSpec
    reload_number: int
    has_ended: bool
    missing_ids: Sequence[str] = ()  # secrets whose drivers have not responded yet


_sent_tasks: Interner[_SentTask] = Interner()
_required_versions: Interner[tuple[int, TaskSpec, dict[str, str]]] = Interner()


class NodeAssignments:
    """Tracks the assignments sent to one node, whose agent supports `wire_version`."""

    def __init__(
        self, node_id: str, wire_version: int = VERSION, driver_values: DriverValues | None = None
    ) -> None:
        self._node_id = node_id
        self._wire_version = wire_version
        self._driver_values = driver_values or DriverValues()
        self._sent: dict[str, _SentTask] = {}
        # Reference counts of the secrets, configs and networks that the sent tasks use.
        self._ref_counts: Counter[AssignmentKey] = Counter()

    def compute_complete(self, view: View) -> AssignmentChange:
        """Return all assignments, for a node that has none yet."""
        assert not self._sent, "the complete set was already sent"
        tasks = view.tasks.by(node=self._node_id)
        return self.compute_changes((task.id for task in tasks), view)

    def compute_changes(self, task_ids: Iterable[str], view: View) -> AssignmentChange:
        """Return the changes for a node, given the tasks that may have changed."""
        items: list[AssignedObject] = []
        removed: list[AssignmentKey] = []
        old_counts: dict[AssignmentKey, int] = {}
        tasks, services = view.tasks, view.services
        for task_id in task_ids:
            old, task = self._sent.get(task_id), self._get_assignable_task(tasks.get(task_id))
            new = None
            if task is not None:
                task, missing_ids = self._driver_values.resolve(task, view)
                if _may_defer(old, task) and (missing_ids or _is_service_removed(task, services)):
                    continue
                new = _to_sent_task(task, missing_ids)
            if old is not None:
                self._adjust_ref_counts(old, -1, old_counts)
            if task is not None and new is not None:
                self._adjust_ref_counts(new, 1, old_counts)
                self._sent[task_id] = new if missing_ids or has_addresses(task) else _intern(new)
                if old is None or _needs_resend(old, new):
                    items.append(_to_assigned_task(task, services.get(task.service_id), view))
            elif old is not None:
                del self._sent[task_id]
                removed.append((AssignedTask, task_id))
        added = [key for key, count in old_counts.items() if not count and self._ref_counts[key]]
        dropped = [key for key, count in old_counts.items() if count and not self._ref_counts[key]]
        objects = (
            self._driver_values.get(id_) or _load_object(kind, id_, view) for kind, id_ in added
        )
        return AssignmentChange(
            [*(item for item in objects if item is not None), *items], [*removed, *dropped]
        )

    def _get_assignable_task(self, task: Task | None) -> Task | None:
        """Return the task if it must be sent to the node."""
        if task is None or task.node_id != self._node_id or not (task.service_id or task.pull_for):
            return None  # a task without a service is a standalone container's attachment
        if _get_required_version(task.spec, task.service_labels) > self._wire_version:
            return None  # the agent is too old: it would ignore a label, or fail to decode it
        return task if task.status.State >= TaskState.ASSIGNED else None

    def _adjust_ref_counts(
        self, sent: _SentTask, delta: int, old_counts: dict[AssignmentKey, int]
    ) -> None:
        for key in _list_dependencies(sent):
            count = self._ref_counts.pop(key, 0)
            old_counts.setdefault(key, count)
            if count + delta:
                self._ref_counts[key] = count + delta


def must_notify_node(old: Task | None, new: Task, action: Action) -> bool:
    """Return whether a task change must be sent to its node.

    A change that only records the node's own status report is not sent back.
    """
    rank, assigned_rank = new.status.State.rank, TaskState.ASSIGNED.rank
    if not new.node_id or rank < assigned_rank:
        return False
    if action is Action.REMOVE or old is None or old.status.State.rank < assigned_rank:
        return True
    if old.node_id != new.node_id:
        return True
    if (
        old.desired_state is new.desired_state
        and old.networks is new.networks
        and old.endpoint is new.endpoint
        and old.reload is new.reload
        and rank <= TaskState.RUNNING.rank
    ):
        return False
    before, after = _to_sent_task(old), _to_sent_task(new)
    if _needs_resend(before, after):
        return True
    return after.has_ended and not before.has_ended and bool(_list_dependencies(before))


def _is_service_removed(task: Task, services: Rows[Service]) -> bool:
    """Return whether a task's service was removed, in which case its secrets may be gone."""
    service = services.get(task.service_id)
    return service is not None and service.is_removed


def _may_defer(sent: _SentTask | None, task: Task) -> bool:
    """Return whether a task may be held back, because its node has yet to write its secret files.

    A new session always includes the node's existing tasks; otherwise the node would remove them.
    """
    if task.desired_state > TaskState.COMPLETE or task.status.State > TaskState.RUNNING:
        return False
    if sent is None:
        return task.status.State is TaskState.ASSIGNED
    return sent.spec is not task.spec and sent.spec != task.spec


def _to_sent_task(task: Task, missing_ids: Sequence[str] = ()) -> _SentTask:
    return _SentTask(
        task.desired_state,
        task.networks,
        task.endpoint.Ports,
        task.spec,
        get_reload_number(task),
        task.status.State > TaskState.RUNNING,
        missing_ids,
    )


def _intern(sent: _SentTask) -> _SentTask:
    """Intern a `_SentTask`, so that tasks with identical fields share one instance."""
    identities = id(sent.spec), id(sent.ports), id(sent.networks)
    key = (*identities, sent.desired_state, sent.reload_number, sent.has_ended)
    return _sent_tasks.intern(key, sent)


def _get_required_version(spec: TaskSpec, labels: dict[str, str]) -> int:
    """Return the minimum wire version that a task requires. The result is cached per service."""
    key = id(spec), id(labels)
    if (cached := _required_versions.get(key)) is None:
        cached = _required_versions.intern(key, (get_min_wire_version(spec, labels), spec, labels))
    return cached[0]


def _list_dependencies(sent: _SentTask) -> list[AssignmentKey]:
    """Return the networks, secrets and configs that a node needs for a task."""
    networks: list[AssignmentKey] = [
        (ClusterNetwork, network.network_id) for network in sent.networks
    ]
    container = sent.spec.ContainerSpec
    if container is None or sent.has_ended or not (container.Secrets or container.Configs):
        return networks
    return [
        *networks,
        *(
            (AssignedSecret, secret.SecretID)
            for secret in container.Secrets
            if secret.SecretID not in sent.missing_ids
        ),
        *((AssignedConfig, config.ConfigID) for config in container.Configs),
    ]


def _needs_resend(old: _SentTask, new: _SentTask) -> bool:
    """Return whether a task's desired state, networks, ports or secrets have changed."""
    return (
        old.desired_state is not new.desired_state
        or old.reload_number != new.reload_number
        or (old.networks is not new.networks and old.networks != new.networks)
        or (old.ports is not new.ports and old.ports != new.ports)
    )


def _get_registry_auth(task: Task, service: Service | None, view: View) -> str:
    """Return the credentials for a task's image, from the spec that created the task."""
    if service is None:
        return ""
    if task.spec_version != service.spec_version:
        rollout = active_rollout(view, service.id)
        stable = None if rollout is None else stable_service(view, service, rollout)
        if stable is not None and task.spec_version == stable.spec_version:
            return stable.registry_auth
        if task.spec_version == service.previous_spec_version:
            return service.previous_registry_auth
        template = service.spec.TaskTemplate
        if service.registry_auth and get_registry(task.spec) != get_registry(template):
            return ""
    return service.registry_auth


def _build_prepull_service(task: Task, view: View) -> Service:
    """Return a stand-in service with the credentials and permissions of a pre-pull task."""
    operation_id, _, service_id = task.pull_for.rpartition(".")
    if operation_id in view.volume_operations and (service := view.services.get(service_id)):
        return service
    revision = view.stack_revisions.get(task.pull_for)
    for pull in revision.pulls if revision else ():
        if revision and pull.task_name == task.service_name:
            return Service(
                id="",
                registry_auth=pull.registry_auth,
                owner=pull.owner,
                confinement=pull.confinement or revision.confinement,
            )
    return Service(id="", confinement=Confinement.STACK)  # the task is about to be deleted


def _find_authority(task: Task, service: Service | None, view: View) -> Service | None:
    """Return the service whose credentials and permissions a task has. It may be a future one."""
    if task.pull_for:
        return _build_prepull_service(task, view)
    operation = view.volume_operations.get(task.one_off.operation_id) if task.one_off else None
    if operation is None or operation.upgrade is None:
        return service
    new = operation.upgrade.new
    return new if get_image(task.spec) == get_image(new.spec.TaskTemplate) else service


def get_task_access(task: Task, view: View) -> tuple[str, Confinement]:
    """Return the owner and the confinement that a task's assignment carries."""
    service = _find_authority(task, view.services.get(task.service_id), view)
    return get_owner(service), Confinement.NONE if service is None else service.confinement


def _to_assigned_task(task: Task, service: Service | None, view: View) -> AssignedTask:
    service = _find_authority(task, service, view)
    return AssignedTask(
        ID=task.id,
        ServiceID=task.service_id,
        ServiceName=task.service_name,
        ServiceLabels=task.service_labels,
        Slot=task.api_slot,
        NodeID=task.node_id,
        Spec=rewrite_claimed_mounts(task),
        DesiredState=task.desired_state,
        Status=task.status,
        Networks=[
            AssignedNetwork(
                NetworkID=network.network_id,
                Addresses=network.addresses,
                Aliases=network.aliases,
                DriverOpts=network.driver_options,
            )
            for network in task.networks
        ],
        Ports=task.endpoint.Ports,
        LogDriver=task.log_driver,
        GenericResources=task.generic_resources,
        Volumes=task.volumes,
        JobIteration=task.job_iteration,
        RegistryAuth=_get_registry_auth(task, service, view),
        ReloadNumber=get_reload_number(task),
        Owner=get_owner(service),
        Confinement=Confinement.NONE if service is None else service.confinement,
    )


def _load_object(kind: type[AssignedObject], object_id: str, view: View) -> AssignedObject | None:
    if kind is ClusterNetwork:
        network = find_network(view, object_id)
        return None if network is None else network_to_api(network)
    if kind is AssignedSecret:
        secret = view.secrets.get(object_id)
        if secret is None:
            return None
        return AssignedSecret(
            ID=secret.id,
            Name=secret.spec.Name,
            Data=secret.spec.Data,
            Templating=secret.spec.Templating,
            LeaseLabels=collect_labels(secret.spec) if is_leased(secret.spec) else {},
        )
    config = view.configs.get(object_id)
    if config is None:
        return None
    return AssignedConfig(
        ID=config.id,
        Name=config.spec.Name,
        Data=config.spec.Data,
        Templating=config.spec.Templating,
    )

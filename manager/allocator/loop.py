"""The allocator: assigns published ports and VIPs to services, and IPs to tasks and nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

import structlog
from msgspec.structs import replace

from manager.allocator.core.addresses import AddressesExhausted
from manager.allocator.core.allocation import Allocation, has_same_allocations, holds_addresses
from manager.allocator.core.tasks import allocate_task, has_addresses, needs_addresses
from manager.allocator.gateways import GatewayAllocator
from manager.loops.controller import NEVER, run_controller
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import NETWORKS, NODES, SERVICES, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.node_status import mark_mesh_error
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import Endpoint
from skep.api.types.tasks import TaskState
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice, split_into_batches

log = structlog.get_logger(__name__)

_CHUNK_SIZE = 100
_GATEWAY_RETRY_S = 5.0
_QUARANTINE_REMEDY = (
    "; or start the daemon of the absent node, or remove that node: "
    "it still uses the addresses of ended tasks"
)


class AllocateLoop:
    """Keeps queues of the services, tasks and nodes that need an allocation, and drains them."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._allocation = Allocation()
        self._gateways = GatewayAllocator(self._allocation, clock)
        self._resync_view: View | None = None
        # These dicts serve as ordered sets of ids.
        self._pending_services: dict[str, None] = {}
        self._pending_tasks: dict[str, None] = {}
        self._pending_nodes: dict[str, None] = {}
        self._service_errors: dict[str, str] = {}
        self._node_errors: dict[str, str] = {}
        self._should_retry = False

    async def run(self) -> None:
        """Allocate until cancelled."""
        tables = SERVICES, TASKS, NETWORKS, NODES
        await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))

    def resync(self, view: View) -> None:
        """Schedule a rebuild of the state for the start of the next reconciliation."""
        self._resync_view = view

    def on_event(self, event: StoreEvent) -> None:
        """Track allocated and released resources, and enqueue objects that need an allocation."""
        is_deleted = event.action is Action.REMOVE
        match event.object:
            case Task() as task:
                if is_deleted or _is_new(task) or has_addresses(task):
                    self._on_task_event(event, task, is_deleted=is_deleted)
                return
            case Service() as service:
                self._on_service_event(event.old, service, is_deleted=is_deleted)
            case Network() as network:
                self._allocation.record_network(network, is_deleted=is_deleted)
                if network.spec.Ingress:
                    view = self._store.view()
                    self._pending_services.update((service.id, None) for service in view.services)
                    self._pending_nodes.update((node.id, None) for node in view.nodes)
                    self._should_retry = True
            case Node() as node:
                self._allocation.record_node(node, is_deleted=is_deleted)
                if is_deleted:
                    self._node_errors.pop(node.id, None)
                    self._should_retry = True
                elif not self._allocation.is_node_allocated(node):
                    self._pending_nodes[node.id] = None
        self._gateways.on_event(event, self._store.view())

    async def reconcile(self) -> float:
        """Allocate for the enqueued nodes, services and tasks."""
        if self._resync_view is not None:
            view, self._resync_view = self._resync_view, None
            await self._rebuild(view)
        if self._allocation.release_quarantined() or self._should_retry:
            self._retry_failed()
        if self._pending_nodes:
            nodes, self._pending_nodes = self._pending_nodes, {}
            await self._store.batch(await self._plan_node_changes(nodes))
        if self._pending_services:
            services, self._pending_services = self._pending_services, {}
            await self._store.batch(self._plan_service_changes(services))
        if gateway_changes := await self._gateways.allocate_pending(self._store.view()):
            await self._store.batch(gateway_changes)
        if self._pending_tasks:
            tasks, self._pending_tasks = [*self._pending_tasks], {}
            await self._store.batch(
                self._build_task_change(chunk) for chunk in split_into_batches(tasks, _CHUNK_SIZE)
            )
        return _GATEWAY_RETRY_S if self._gateways.is_waiting else NEVER

    async def _rebuild(self, view: View) -> None:
        """Record all allocations, and enqueue the objects that lack one."""
        time_slice = TimeSlice(now_s=self._clock.now_s)
        allocation = self._allocation = Allocation()
        self._service_errors, self._node_errors = {}, {}
        for network in view.networks:
            allocation.record_network(network)
            await time_slice.yield_if_over()
        await self._recover_quarantine(view, time_slice)
        for service in view.services:
            allocation.record_service(service)
            if not allocation.is_service_allocated(service):
                self._pending_services[service.id] = None
            await time_slice.yield_if_over()
        for node in view.nodes:
            allocation.record_node(node)
            if not allocation.is_node_allocated(node):
                self._pending_nodes[node.id] = None
            await time_slice.yield_if_over()
        for task in view.tasks.scan():
            if has_addresses(task):
                allocation.record_task(task)
            if _is_new(task):
                self._pending_tasks[task.id] = None
            await time_slice.yield_if_over()
        self._gateways = GatewayAllocator(allocation, self._clock)
        self._gateways.resync(view)

    async def _recover_quarantine(self, view: View, time_slice: TimeSlice) -> None:
        for node in view.nodes:
            self._allocation.record_outdated_node(node)
            await time_slice.yield_if_over()
        if self._allocation.has_outdated_nodes:
            for task in view.tasks.scan():
                self._allocation.recover_quarantine(task)
                await time_slice.yield_if_over()

    def _on_task_event(self, event: StoreEvent, task: Task, *, is_deleted: bool) -> None:
        if is_deleted or (task.networks and not has_same_allocations(event.old, task)):
            self._allocation.record_task(task, is_deleted=is_deleted)
            self._should_retry |= is_deleted or not holds_addresses(task)
        if not is_deleted and _is_new(task):
            self._pending_tasks[task.id] = None
        self._gateways.on_event(event, self._store.view())

    def _on_service_event(self, old: Service | None, service: Service, *, is_deleted: bool) -> None:
        self._allocation.record_service(service, is_deleted=is_deleted)
        if is_deleted or service.is_removed:
            self._service_errors.pop(service.id, None)
            self._should_retry = True
        elif not self._allocation.is_service_allocated(service):
            self._pending_services[service.id] = None
        elif (
            self._service_errors.pop(service.id, None)
            or old is None
            or not self._allocation.is_service_allocated(old)
        ):
            self._enqueue_tasks(service.id)

    def _retry_failed(self) -> None:
        """Retry failed allocations after resources were released."""
        self._should_retry = False
        self._pending_nodes.update(dict.fromkeys(self._node_errors))
        self._pending_services.update(dict.fromkeys(self._service_errors))
        for service_id in self._service_errors:
            self._enqueue_tasks(service_id)

    def _enqueue_tasks(self, service_id: str) -> None:
        tasks = self._store.view().tasks.by(service=service_id)
        self._pending_tasks.update((task.id, None) for task in tasks if _is_new(task))

    def _plan_service_changes(self, ids: Iterable[str]) -> Iterator[Callable[[Transaction], None]]:
        """Yield one store transaction function per service, which stores its ports and VIPs.

        If the allocation fails, record the error instead.
        """
        view = self._store.view()
        for service_id in ids:
            service = view.services.get(service_id)
            if (
                service is None
                or service.is_removed
                or self._allocation.is_service_allocated(service)
            ):
                continue
            try:
                endpoint = self._allocation.plan_service(service)
            except SkepError as error:
                self._record_failure(service_id, error)
                self._enqueue_tasks(service_id)
                continue
            yield _build_service_change(service, endpoint)

    def _record_failure(self, service_id: str, error: SkepError) -> None:
        reason = error.message
        if isinstance(error, AddressesExhausted):
            reason = error.reason
            if self._allocation.has_quarantined(error.network_id):
                reason += _QUARANTINE_REMEDY
        if self._service_errors.get(service_id) != reason:
            log.warning("service.not_allocated", service_id=service_id, reason=reason)
        self._service_errors[service_id] = reason

    async def _plan_node_changes(self, ids: Iterable[str]) -> list[Callable[[Transaction], None]]:
        """Return the changes that store each node's addresses, or the reason why it has none."""
        view, time_slice = self._store.view(), TimeSlice(now_s=self._clock.now_s)
        changes = []
        for node in filter(None, map(view.nodes.get, ids)):
            await time_slice.yield_if_over()
            if self._allocation.is_node_allocated(node):
                self._node_errors.pop(node.id, None)
                continue
            try:
                changes.append(_build_node_change(node.id, self._allocation.plan_node(node)))
            except AddressesExhausted as error:
                if self._node_errors.get(node.id) != error.message:
                    log.warning("node.not_allocated", node_id=node.id, reason=error.message)
                self._node_errors[node.id] = error.message
                changes.append(_build_node_change(node.id, [], error.reason))
            else:
                self._node_errors.pop(node.id, None)
        return changes

    def _build_task_change(self, ids: Sequence[str]) -> Callable[[Transaction], None]:
        def change(tx: Transaction) -> None:
            for task_id in ids:
                task = tx.tasks.get(task_id)
                if task is None or not _is_new(task):
                    continue
                service = tx.services.get(task.service_id)
                if service is not None:
                    updated = self._allocate_task(task, service)
                elif not task.service_id:
                    updated = self._allocate_attachment(task)
                else:
                    continue
                if updated is not task:
                    tx.tasks.update(updated)

        return change

    def _allocate_attachment(self, task: Task) -> Task:
        """Allocate addresses for a standalone container's attachment task, and mark it running."""
        try:
            attachments = self._allocation.plan_attachment(task)
        except SkepError as error:
            return _with_error(task, error.message)
        status = replace(task.status, State=TaskState.RUNNING, Message="attached", Err="")
        return replace(task, networks=attachments, status=status)

    def _allocate_task(self, task: Task, service: Service) -> Task:
        if not self._allocation.is_service_allocated(service):
            return _with_error(task, self._service_errors.get(service.id, ""))
        if not needs_addresses(task, service):
            return _with_error(allocate_task(task, service), "")
        try:
            attachments = self._allocation.plan_task(task, service)
        except SkepError as error:
            self._record_failure(service.id, error)
            return _with_error(task, self._service_errors[service.id])
        return _with_error(allocate_task(task, service, attachments), "")


def _is_new(task: Task) -> bool:
    return task.status.State is TaskState.NEW and task.desired_state <= TaskState.COMPLETE


def _build_service_change(
    planned_service: Service, endpoint: Endpoint
) -> Callable[[Transaction], None]:
    def change(tx: Transaction) -> None:
        service = tx.services.get(planned_service.id)
        if service is not None and service.spec.EndpointSpec == planned_service.spec.EndpointSpec:
            tx.services.update(replace(service, endpoint=endpoint))

    return change


def _build_node_change(
    node_id: str, networks: list[TaskNetwork], error_reason: str = ""
) -> Callable[[Transaction], None]:
    def change(tx: Transaction) -> None:
        node = tx.nodes.get(node_id)
        if node is None:
            return
        status = mark_mesh_error(node, error_reason).status
        if (node.networks, node.status) != (networks, status):
            tx.nodes.update(replace(node, networks=networks, status=status))

    return change


def _with_error(task: Task, reason: str) -> Task:
    """Set the error message of a task that is still NEW; return any other task unchanged."""
    if task.status.State is not TaskState.NEW or task.status.Err == reason:
        return task
    return replace(task, status=replace(task.status, Err=reason))

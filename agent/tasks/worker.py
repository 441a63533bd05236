"""The worker: stores the node's assignments on disk, and runs and removes their tasks.

Tasks keep running while the managers are unreachable and across daemon restarts, since their
assignments and statuses are on disk. Secrets are kept in memory only.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial

import structlog
from msgspec.structs import replace

from agent.databases.passwords import PasswordSetter, RunScript
from agent.databases.settings import SettingsMonitor
from agent.executor.core.assignments import Assignments, AssignmentsMessage, RunningTask
from agent.executor.core.task_to_container import (
    TaskContainer,
    TemplateNodeInfo,
    build_task_container,
    list_http_ports,
)
from agent.executor.interface import Executor, TaskLogReader
from agent.executor.task_storage import (
    CredentialFiles,
    TaskFiles,
    TaskRecord,
    TaskRecordStore,
    TaskSockets,
)
from agent.link.link import Link
from agent.overlay.sync import OverlaySync
from agent.readiness.monitor import ReadinessMonitor
from agent.readiness.probes import PortProbes
from agent.replication.monitor import ReplicationEnv, RoleMonitor
from agent.secrets.credentials import TaskCredentials
from agent.secrets.file_builder import TaskFileBuilder, has_files
from agent.secrets.reloader import Reloader, ReloaderEnv
from agent.tasks.assignments_wire import assignments_from_wire
from agent.tasks.claimed_volumes import needs_fresh_assignment
from agent.tasks.controller import ControllerEnv, TaskController
from agent.tasks.core.adoption import adopt_status
from agent.tasks.core.task_step import is_terminal
from agent.tasks.disk_monitor import DiskFailureMonitor
from agent.tasks.log_publisher import LogPublisher
from agent.tasks.reporter import Reporter
from agent.tasks.runner import RuntimeController, TaskRunner
from agent.volumes.node_volumes import NodeVolumes
from protos import calls
from protos.skep.v1.dispatcher_pb2 import AssignmentsRequest, HeartbeatRequest
from skep.api.behavior_changes.v0_6 import COMPARED_RELOADS
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import SkepError, Unsupported
from skep.api.labels.change_mode import is_reloadable
from skep.api.labels.replication import has_role_probe
from skep.api.readiness import list_client_ports
from skep.api.recipes.declared import find_database
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster.runs import ONE_OFF_LABEL
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL, KEEPS_ANONYMOUS_LABEL
from skep.api.types.deploys.readiness import READINESS_CHECK_LABEL
from skep.api.types.tasks import PORT_TIMEOUT_LABEL, TaskState, TaskStatus
from skep.api.wire_version import VERSION
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.supervisor import Loops
from skep.process.tasks import wait_first, wait_forever
from skep.process.times import to_api_time

log = structlog.get_logger(__name__)

# How long a stopping task waits for the managers to acknowledge its last status.
_REPORT_TIMEOUT_S = 3.0
_REMOVE_BACKOFF = Backoff(initial_s=0.5, max_s=60.0)
# States that are not persisted: after a crash, the step is simply repeated.
_TRANSIENT_STATES = frozenset({TaskState.ACCEPTED, TaskState.PREPARING, TaskState.STARTING})

# States that trigger a disk check: a full disk can cause them without the error mentioning it.
_FAILURE_STATES = frozenset({TaskState.REJECTED, TaskState.FAILED})


@dataclass(frozen=True, slots=True)
class WorkerEnv:
    """The environment of a worker; `node` returns the node's current properties.

    `networks` manages the overlay networks on this node. `is_admitted` returns False from a boot
    until the leader has admitted the machine, which may be a clone.
    """

    executor: Executor
    files: TaskFiles
    credential_files: CredentialFiles
    sockets: TaskSockets
    records: TaskRecordStore
    logs: TaskLogReader
    clock: Clock
    random: RandomSource
    node: Callable[[], TemplateNodeInfo]
    networks: OverlaySync
    get_allowed_privileges: Callable[[], Collection[str]] = tuple
    get_compatibility_level: Callable[[], CompatibilityLevel] = lambda: NEWEST_LEVEL
    is_admitted: Callable[[], bool] = lambda: True
    volumes: NodeVolumes | None = None
    probes: PortProbes | None = None
    replication: ReplicationEnv | None = None
    run_script: RunScript | None = None
    add_plugin_task: Callable[[AssignedTask], RuntimeController] | None = None


class TaskWorker:
    """Runs the tasks that are assigned to this node."""

    def __init__(self, env: WorkerEnv) -> None:
        self._env = env
        self._assignments = Assignments()
        self._reporter = Reporter()
        self._task_changed = Notifier()
        self._runners: dict[str, TaskRunner] = {}
        self._removed_runners: set[TaskRunner] = set()  # until their containers are gone
        self.log_publisher = LogPublisher(env.logs, self._runners.get, self._task_changed)
        self._runner_tasks: dict[str, asyncio.Task[None]] = {}
        self._group: asyncio.TaskGroup | None = None
        self._restored = asyncio.Event()
        self._has_assignments = self._has_caught_up = False
        self._disk = DiskFailureMonitor(env.records, env.clock, env.get_compatibility_level)
        # Tasks and networks not yet persisted, because the session was lost or the disk failed.
        self._unsaved_task_ids: set[str] = set()
        self._unsaved_network_ids: set[str] = set()
        self._unrecorded_task_ids: set[str] = set()
        self._credentials = TaskCredentials(
            env.credential_files,
            env.clock,
            env.random,
            self._report_again,
            env.get_compatibility_level,
        )
        self._file_builder = TaskFileBuilder(
            env.node, self._credentials, self._on_secrets_resolved, env.get_compatibility_level
        )
        self._controller_env = ControllerEnv(
            executor=env.executor,
            clock=env.clock,
            files=env.files,
            sockets=env.sockets,
            credentials=self._credentials,
            build_container=self._build_container,
            build_files=self._file_builder.build,
            wait_for_drain=self._wait_for_drain,
            pin_networks=self._pin_networks,
            volumes=env.volumes,
        )
        self._reloader_env = ReloaderEnv(
            env.executor,
            env.files,
            env.clock,
            self._file_builder.build,
            self._file_builder.wait_for_secrets,
        )

    @property
    def error_message(self) -> str:
        """The error that keeps the node from accepting new tasks; "" if there is none."""
        return self._disk.error_message

    def has_unreported_tasks(self) -> bool:
        """Return whether the leader still lacks task statuses from before this session."""
        self._has_caught_up = self._has_caught_up or (
            self._has_assignments
            and self._reporter.is_idle
            and not any(runner.has_unnoticed_exit() for runner in self._runners.values())
        )
        return not self._has_caught_up

    @property
    def disk_monitor(self) -> DiskFailureMonitor:
        """The monitor that probes the node's disks."""
        return self._disk

    def may_have_task(self, matches: Callable[[AssignedTask], bool]) -> bool:
        """Return whether a matching task is not removed yet; True while the tasks are unknown."""
        runners = (*self._runners.values(), *self._removed_runners)
        return not self._has_assignments or any(matches(runner.task) for runner in runners)

    def list_running_tasks(self) -> list[RunningTask]:
        """Return the running tasks that have a container and are not being stopped."""
        return [
            RunningTask(runner.task, container_id, self._assignments.networks)
            for runner in self._runners.values()
            if runner.status.State is TaskState.RUNNING
            and runner.task.DesiredState <= TaskState.COMPLETE
            and (container_id := runner.container_id)
        ]

    def fill_heartbeat(self, request: HeartbeatRequest) -> None:
        """Add the lags of the node's standbys to a heartbeat."""
        if self._env.replication is not None:
            request.lag_bytes.update(self._env.replication.lag_bytes)

    def list_ended_container_ids(self) -> set[str]:
        """Return the containers of ended tasks whose data has a home."""
        return {
            container_id
            for runner in self._runners.values()
            if is_terminal(runner.status.State)
            and (CLAIMED_VOLUMES_LABEL in runner.task.ServiceLabels or runner.status.UnnamedVolumes)
            and (container_id := runner.container_id)
        }

    async def run(self) -> None:
        """Resume stored tasks and run new ones, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                await self._restore()
                self._restored.set()
                await wait_forever()
        finally:
            await self._env.sockets.close_all()
            await self._env.records.close()
            await self._credentials.close()

    def list_loops(self) -> Loops:
        """Return the optional loops that accompany `run`."""
        return {"disk probe": self._disk.run}

    def list_session_loops(self, link: Link) -> Loops:
        """Return the optional loops of a session."""
        return {"identity tokens": partial(self._credentials.issuer.use_session, link)}

    async def follow_assignments(self, link: Link) -> None:
        """Apply assignments and report statuses. Errors: those of the link.

        It returns when the disk has recovered from a failure, so that the session starts again.
        """
        assignments_received = asyncio.Event()
        await wait_first(
            self._receive_assignments(link, assignments_received),
            self._report(link, assignments_received),
            self._disk.pause_until_recovered(link),
        )

    async def apply_assignments(self, messages: Sequence[AssignmentsMessage]) -> None:
        """Apply one assignments update, which may span several messages.

        A new task that cannot be stored is rejected, so that it is rescheduled on another node;
        existing tasks keep running. If a call is interrupted, the next call completes its work.
        """
        previous, current = self._assignments, self._assignments.apply(messages)
        self._assignments = current
        self._file_builder.set_assignments(current)
        for task in current.tasks.values():
            if previous.tasks.get(task.ID) != task:
                self._add_or_update(task)
                self._unsaved_task_ids.add(task.ID)
        self._unsaved_network_ids |= {
            network.ID
            for network in current.networks.values()
            if previous.networks.get(network.ID) != network
        }
        await self._store_unsaved()
        for task_id in current.tasks:
            self._start_runner(task_id)
        # This also removes tasks that were restored from disk but are no longer assigned.
        is_complete = any(message.is_complete for message in messages)
        for task_id in [id_ for id_ in self._runners if id_ not in current.tasks]:
            self._start_removal(task_id, is_complete=is_complete)
        for task_id in self._unrecorded_task_ids - current.tasks.keys():
            self._credentials.release(task_id)
            await self._env.files.remove(task_id)
        self._unrecorded_task_ids = set()

    async def _store_unsaved(self) -> None:
        task_ids = [task_id for task_id in self._unsaved_task_ids if task_id in self._runners]
        networks = [
            network
            for network_id in self._unsaved_network_ids
            if (network := self._assignments.networks.get(network_id)) is not None
        ]
        await self._put_networks(networks)
        try:
            await self._store(task_ids, networks)
        except SkepError as error:
            log.warning("tasks.not_kept", tasks=len(task_ids), error=error.message)
            self._disk.request_check()
            unstarted = [self._runners[id_] for id_ in task_ids if id_ not in self._runner_tasks]
            for runner in unstarted:
                if not is_terminal(runner.status.State):
                    await runner.abort(f"this node cannot store the task: {error.message}")
        else:
            self._unsaved_task_ids.clear()
            self._unsaved_network_ids.clear()

    async def _wait_for_drain(self, task: AssignedTask) -> None:
        """Report the task's status, and wait with a timeout until all nodes have drained it."""
        if self._env.networks.is_connected:
            await wait_first(
                self._reporter.wait_sent(task.ID), self._env.clock.sleep(_REPORT_TIMEOUT_S)
            )
        # Check both the route and the task's port label: the task may predate the label, and a
        # restarted daemon has no routes yet.
        serves_http = self._env.networks.has_route(task.ServiceID) or bool(list_http_ports(task))
        await self._env.networks.wait_for_drain(task.ID, serves_http=serves_http)

    async def _put_networks(self, networks: Sequence[ClusterNetwork]) -> None:
        for network in networks:
            try:
                await self._env.networks.put(network)
            except SkepError as error:
                # Tasks on the network report the failure when they start.
                log.warning("network.not_put", network=network.ID, error=error.message)

    async def _restore(self) -> None:
        stored = await self._env.records.load()
        node_id = self._env.node().node_id
        tasks = {
            id_: record.task
            for id_, record in stored.tasks.items()
            if record.task.NodeID == node_id
        }
        used_network_ids = {
            attachment.NetworkID for task in tasks.values() for attachment in task.Networks
        }
        networks = {
            id_: network for id_, network in stored.networks.items() if id_ in used_network_ids
        }
        await self._put_networks([*networks.values()])
        try:
            await self._env.records.remove(
                [*stored.tasks.keys() - tasks.keys()], [*stored.networks.keys() - used_network_ids]
            )
        except SkepError as error:  # on a full disk, stale records remain until the next startup
            log.warning("tasks.old_records_kept", error=error.message)
        self._assignments = Assignments(tasks=tasks, networks=networks)
        active_task_ids = {
            task_id for task_id in tasks if not is_terminal(stored.tasks[task_id].status.State)
        }
        file_task_ids = await self._env.files.list_task_ids()
        # If tasks.db was lost, these tasks may still run. The first assignments decide.
        self._unrecorded_task_ids = file_task_ids - stored.tasks.keys()
        active_task_ids |= self._unrecorded_task_ids
        for task_id in file_task_ids - active_task_ids:
            await self._env.files.remove(task_id)
        await self._env.sockets.close_all()  # each runner opens its task's socket again
        assert self._group is not None
        await self._credentials.restore(self._group, active_task_ids)
        for task_id, task in tasks.items():
            status = stored.tasks[task_id].status
            self._sync_credentials(self._add(task, status))
            if not needs_fresh_assignment(task, status.State, is_admitted=self._env.is_admitted()):
                self._start_runner(task_id)

    async def _report(self, link: Link, assignments_received: asyncio.Event) -> None:
        """Start reporting task statuses once the first assignments have been received.

        A cluster restored from a backup may not know all stored tasks, and rejects their statuses.
        """
        await assignments_received.wait()
        self._has_assignments = True
        try:
            await self._reporter.run(link)
        finally:
            self._has_assignments = self._has_caught_up = False

    async def _receive_assignments(self, link: Link, assignments_received: asyncio.Event) -> None:
        messages: list[AssignmentsMessage] = []
        await self._restored.wait()
        try:
            request = AssignmentsRequest(session_id=link.session_id, version=VERSION)
            async for message in link.watch(calls.WATCH_ASSIGNMENTS, request):
                messages.append(assignments_from_wire(message))
                if not message.more_follows:
                    await self.apply_assignments(messages)
                    assignments_received.set()
                    messages = []
        except Unsupported as error:
            log.warning("tasks.not_assigned", reason=error.message)
            await wait_forever()

    def _add_or_update(self, task: AssignedTask) -> None:
        runner = self._runners.get(task.ID)
        if runner is None:
            runner = self._add(task, adopt_status(task.Status))
        else:
            runner.update(task)
        status = self._annotate(task.ID, runner.status)
        if _is_manager_status_stale(status, task.Status):
            self._reporter.report(task.ID, status)

    async def _compare_after_reload(
        self, monitor: ReadinessMonitor | None, container_id: str
    ) -> str:
        if monitor is None or COMPARED_RELOADS.is_disabled_at(self._env.get_compatibility_level()):
            return ""
        return await monitor.compare_after_reload(container_id)

    def _add(self, task: AssignedTask, status: TaskStatus) -> TaskRunner:
        readiness = None
        if self._env.probes is not None and _may_have_clients(task):
            readiness = ReadinessMonitor(self._env.probes, self._env.clock, task, status.Readiness)
        runner = TaskRunner(
            task,
            status,
            self._create_controller(task, readiness),
            lambda: to_api_time(self._env.clock.now_ns()),
            self._on_status,
            Reloader(self._reloader_env, task, partial(self._compare_after_reload, readiness))
            if _may_reload(task)
            else None,
            readiness,
        )
        if self._env.replication is not None and has_role_probe(task.ServiceLabels):
            runner.role_monitor = RoleMonitor(self._env.replication, task, self._report_again)
        database = find_database(task.Spec, task.ServiceLabels)
        is_replica = ONE_OFF_LABEL not in task.ServiceLabels
        if self._env.run_script and database and database.passwords and is_replica:
            runner.password_setter = PasswordSetter(self._env.run_script, self._env.clock, database)
        script = database.build_settings_check() if database and is_replica else ""
        if self._env.run_script and script:
            runner.settings_monitor = SettingsMonitor(self._env.run_script, self._env.clock, script)
        self._runners[task.ID] = runner
        return runner

    def _create_controller(
        self, task: AssignedTask, readiness: ReadinessMonitor | None
    ) -> RuntimeController:
        if task.Spec.PluginSpec is not None and self._env.add_plugin_task is not None:
            return self._env.add_plugin_task(task)
        return TaskController(self._controller_env, task, readiness)

    def _start_runner(self, task_id: str) -> None:
        assert self._group is not None
        runner = self._runners[task_id]
        if task_id not in self._runner_tasks and not is_terminal(runner.status.State):
            self._runner_tasks[task_id] = self._group.create_task(
                _run_supervised(runner), name=f"task:{task_id}"
            )

    def _start_removal(self, task_id: str, *, is_complete: bool) -> None:
        assert self._group is not None
        runner = self._runners.pop(task_id)
        # The node has seen no order to stop it, so the managers may have gone back to an old state.
        runner.is_forgotten = is_complete and runner.task.DesiredState <= TaskState.COMPLETE
        self._removed_runners.add(runner)
        self._reporter.forget(task_id)
        self._group.create_task(
            self._remove(runner, self._runner_tasks.pop(task_id, None)),
            name=f"task.remove:{task_id}",
        )

    async def _remove(self, runner: TaskRunner, runner_task: asyncio.Task[None] | None) -> None:
        if runner_task is not None:
            runner_task.cancel()
            await asyncio.wait({runner_task})
        failures = 0
        while True:
            try:
                await runner.remove()
                self._credentials.release(runner.task.ID)
                await self._env.records.remove([runner.task.ID])
            except Exception as error:  # must not cancel the other tasks of the task group
                failures += 1
                is_bug = not isinstance(error, SkepError)
                log.warning(
                    "task.not_removed", task_id=runner.task.ID, error=str(error), exc_info=is_bug
                )
                await self._env.clock.sleep(_REMOVE_BACKOFF.delay_s(failures, self._env.random()))
            else:
                self._removed_runners.discard(runner)
                return

    async def _on_status(self, task: AssignedTask, status: TaskStatus) -> None:
        """Report a task's status, and store it."""
        self._reporter.report(task.ID, self._annotate(task.ID, status))
        self._task_changed.notify()
        if runner := self._runners.get(task.ID):
            self._sync_credentials(runner)
        if status.State in _FAILURE_STATES:
            self._disk.request_check()
        if status.State in _TRANSIENT_STATES:
            return
        try:
            await self._store([task.ID])
        except SkepError as error:
            log.warning("task.not_kept", task_id=task.ID, error=error.message)

    def _report_again(self, task_id: str) -> None:
        runner = self._runners.get(task_id)
        if runner is not None and not is_terminal(runner.status.State):
            self._reporter.report(task_id, self._annotate(task_id, runner.status))

    def _annotate(self, task_id: str, status: TaskStatus) -> TaskStatus:
        """Add the parts of a status that are never stored, since a restart outdates them."""
        runner = self._runners.get(task_id)
        if runner and runner.role_monitor and status.State is TaskState.RUNNING:
            status = replace(status, Replication=runner.role_monitor.status)
        return self._credentials.annotate(task_id, status)

    def _on_secrets_resolved(self, task_id: str) -> None:
        if runner := self._runners.get(task_id):
            self._sync_credentials(runner)  # a reload may have added the task's first lease

    def _sync_credentials(self, runner: TaskRunner) -> None:
        switch_files = None if runner.reloader is None else runner.reloader.refresh
        self._credentials.follow(runner.task, runner.status.State, switch_files)

    async def _store(
        self, task_ids: Sequence[str], networks: Sequence[ClusterNetwork] = ()
    ) -> None:
        records = [
            TaskRecord(replace(runner.task, RegistryAuth=""), runner.status)
            for runner in (self._runners.get(task_id) for task_id in task_ids)
            if runner is not None
        ]
        if records or networks:
            await self._env.records.put(records, networks)

    def _build_container(self, task: AssignedTask) -> TaskContainer:
        allowed = self._env.get_allowed_privileges()
        return build_task_container(task, self._env.node(), self._assignments.networks, allowed)

    def _pin_networks(self, task: AssignedTask) -> AbstractAsyncContextManager[None]:
        networks = self._assignments.networks
        ids = (attachment.NetworkID for attachment in task.Networks)
        return self._env.networks.pin_networks([networks[id_] for id_ in ids if id_ in networks])


def _is_manager_status_stale(status: TaskStatus, manager_status: TaskStatus) -> bool:
    """Return whether the managers' copy of a task's state, reload status or messages is stale."""
    if status.State > manager_status.State or status.Reload != manager_status.Reload:
        return True
    message_changed = (status.Err, status.Message) != (manager_status.Err, manager_status.Message)
    has_changed = message_changed or status.Readiness != manager_status.Readiness
    has_changed |= status.Replication != manager_status.Replication
    has_changed |= status.Settings != manager_status.Settings
    return status.State is manager_status.State is TaskState.RUNNING and has_changed


def _may_have_clients(task: AssignedTask) -> bool:
    labels = task.ServiceLabels
    is_checked = READINESS_CHECK_LABEL in labels or PORT_TIMEOUT_LABEL in labels
    is_checked |= KEEPS_ANONYMOUS_LABEL in labels  # its data has homes, and may be a new database
    is_replica = task.JobIteration is None and ONE_OFF_LABEL not in labels
    return is_replica and (is_checked or bool(list_client_ports(labels, task.Ports)))


def _may_reload(task: AssignedTask) -> bool:
    return has_files(task) and is_reloadable(task.ServiceLabels)


async def _run_supervised(runner: TaskRunner) -> None:
    """Run a task; an unexpected exception fails only this task, not the worker."""
    try:
        await runner.run()
    except Exception as error:  # must not cancel the other tasks of the task group
        log.exception("task.broke", task_id=runner.task.ID)
        await runner.abort(f"internal error: {type(error).__name__}: {error}")

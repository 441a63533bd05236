"""Find tasks that look healthy but cannot work, and image pulls that hang.

If a task is disconnected from a network, other nodes keep sending traffic to its address. Running
`docker network connect` does not fix this, because it gives the container a different address.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, Never

from agent.executor.core.assignments import RunningTask
from agent.executor.core.task_to_container import is_predefined
from engine.containers.core.container_state import Status
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.types.cluster.assignments import AssignedNetwork
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.tasks import PULL_STALLED_PREFIX
from skep.process.clock import Clock
from skep.registry.session import RegistryActivity

_COMMIT_GRACE_S: Final = 5.0

_STATE_STOPPED: Final = b"T"

# Count checks rather than elapsed time, so that a pause on this node is not blamed on the registry.
_CHECK_INTERVAL_S: Final = 1.0
_MAX_STALLED_CHECKS: Final = 10


async def check_disconnected_tasks(
    list_tasks: Callable[[], Iterable[RunningTask]],
    list_containers: Callable[[], Iterable[ContainerRecord]],
) -> list[NodeProblem]:
    """Return a problem for each task that has no endpoint on one of its assigned networks."""
    records = {record.id: record for record in list_containers() if record.state.has_process}
    problems = []
    for running in list_tasks():
        record = records.get(running.container_id)
        if record is not None and (names := _list_disconnected_networks(running, record)):
            message = (
                f"task {record.name} was disconnected from its network {', '.join(names)}: replace "
                f"it with `docker service update --force {running.task.ServiceName}` on a manager"
            )
            problems.append(NodeProblem(reason="task-disconnected", message=message))
    return problems


def _list_disconnected_networks(running: RunningTask, record: ContainerRecord) -> list[str]:
    attached = [
        (attachment, network)
        for attachment in running.task.Networks
        if (network := running.networks.get(attachment.NetworkID)) is not None
    ]
    if any(is_predefined(network) for _, network in attached):
        return []  # a task on a predefined network joins no cluster networks
    return [
        network.Spec.Name
        for assigned_network, network in attached
        if not _has_endpoint(record, assigned_network)
    ]


def _has_endpoint(record: ContainerRecord, attachment: AssignedNetwork) -> bool:
    # The attachment has no addresses if the node assigns them itself, as on a macvlan network.
    addresses = {address.partition("/")[0] for address in attachment.Addresses}
    return any(
        endpoint.NetworkID == attachment.NetworkID
        and (not addresses or addresses & {endpoint.IPAddress, endpoint.GlobalIPv6Address})
        for endpoint in record.endpoints.values()
    )


async def check_paused_tasks(env: ContainersEnv) -> list[NodeProblem]:
    """Return a problem for each paused task, unless `docker commit` has only just paused it."""
    problems = []
    for record in env.store.all():
        if record.state.status is not Status.PAUSED or not record.is_task:
            continue
        commit_started_s = env.tracker.get_or_create(record.id).commit_started_s
        if commit_started_s is None:
            message = f"task {record.name} is paused: run `docker unpause {record.name}` there"
        elif env.clock.now_s() - commit_started_s >= _COMMIT_GRACE_S:
            message = (
                f"`docker commit` has paused task {record.name}: wait until the commit ends, "
                "and use `--pause=false` next time"
            )
        else:
            continue
        problems.append(NodeProblem(reason="task-paused", message=message))
    return problems


async def check_stopped_processes(list_pids: Callable[[], Mapping[str, int]]) -> list[NodeProblem]:
    """Return a problem for each task stopped by a signal. `list_pids` maps task ids to pids."""
    pids = list_pids()
    return await asyncio.to_thread(_find_stopped, pids) if pids else []


def _find_stopped(pids: Mapping[str, int]) -> list[NodeProblem]:
    problems = []
    for task_id, pid in pids.items():
        try:
            state, monitor_pid = _read_stat(pid)
            monitor_state, _ = _read_stat(monitor_pid)
        except OSError:
            continue  # the process has just exited
        if monitor_state == _STATE_STOPPED:
            message = (
                f"a signal has stopped the monitor (conmon) of task {task_id}, so the task blocks "
                f"when it writes output, and cannot end: run `kill -CONT {monitor_pid}` there"
            )
        elif state == _STATE_STOPPED:
            message = f"a signal has stopped task {task_id}: run `kill -CONT {pid}` there"
        else:
            continue
        problems.append(NodeProblem(reason="process-stopped", message=message))
    return problems


def _read_stat(pid: int) -> tuple[bytes, int]:
    """Return a process's state and parent pid, skipping `comm`, which may contain any text."""
    state, parent, _ = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split(None, 2)
    return state, int(parent)


class PullMonitor:
    """Tracks unresponsive registries that are blocking the image pulls of this node's tasks."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._stalled_hosts: dict[object, str] = {}

    async def watch(self, activity: RegistryActivity, set_notice: Callable[[str], None]) -> Never:
        """Show a notice in the task's status while the registry is unresponsive.

        The notice is cleared when the pull makes progress or this coroutine is cancelled.
        """
        key, progress_count, stalled_checks = object(), activity.progress_count, 0
        try:
            while True:
                await self._clock.sleep(_CHECK_INTERVAL_S)
                if activity.progress_count != progress_count:
                    progress_count, stalled_checks = activity.progress_count, 0
                    if self._stalled_hosts.pop(key, None):
                        set_notice("")
                elif activity.pending_hosts:
                    stalled_checks += 1
                    host = activity.pending_hosts[0]
                    if (
                        stalled_checks >= _MAX_STALLED_CHECKS
                        and self._stalled_hosts.get(key) != host
                    ):
                        self._stalled_hosts[key] = host
                        set_notice(f"{PULL_STALLED_PREFIX} {host} does not answer")
        finally:
            if self._stalled_hosts.pop(key, None):
                set_notice("")

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each unresponsive registry."""
        return [
            NodeProblem(
                reason="registry-silent",
                message=f"new tasks wait for their image, because the registry {host} does not "
                "answer: check the registry, and the node's DNS, firewall and proxy",
            )
            for host in sorted(set(self._stalled_hosts.values()))
        ]

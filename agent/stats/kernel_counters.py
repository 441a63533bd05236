"""Read the counters of the node and of its tasks' containers from procfs and cgroups."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from msgspec import Struct

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.stats.core import usage
from agent.stats.core.usage import CounterReading, TaskCounters, UsageCounters
from engine.containers.record import ContainerRecord
from engine.runtime.adapters.stats_files import parse_counter_paths
from skep.process.clock import Clock

_TASK_ID_LABEL = f"{LABEL_PREFIX}task.id"
_READ_BYTES = 1 << 16


class TaskProcess(Struct, frozen=True):
    """The init process of a task's container. `started_ns` is since the epoch."""

    task_id: str
    container_id: str
    pid: int
    started_ns: int
    has_own_network: bool


def list_task_processes(containers: Iterable[ContainerRecord]) -> list[TaskProcess]:
    """Return the processes of the running containers that belong to tasks."""
    return [
        TaskProcess(
            task_id,
            record.id,
            record.state.pid,
            record.state.started_ns,
            has_own_network=record.host_config.NetworkMode != "host",
        )
        for record in containers
        if record.state.has_process
        and (task_id := (record.config.Labels or {}).get(_TASK_ID_LABEL))
    ]


class KernelCounters:
    """Reads the counters of all tasks (four files each) in a single worker thread call."""

    def __init__(self, list_processes: Callable[[], Sequence[TaskProcess]], clock: Clock) -> None:
        self._list_processes = list_processes
        self._clock = clock
        # Caches the cgroup file paths, by file name, of each process in the last reading.
        self._paths: dict[TaskProcess, dict[str, str]] = {}

    async def read(self) -> CounterReading:
        """Return the current counters. Errors: OSError, ValueError from the node's counters."""
        return await asyncio.to_thread(self._read, self._list_processes())

    def _read(self, processes: Sequence[TaskProcess]) -> CounterReading:
        node = self._read_node()
        tasks, paths = {}, {}
        for process in processes:
            # A container may exit at any moment.
            with suppress(OSError, ValueError):
                files = self._paths.get(process) or _find_cgroup_files(process)
                tasks[process.task_id] = self._read_task(process, files)
                paths[process] = files
        self._paths = paths
        return CounterReading(node, tasks)

    def _read_node(self) -> UsageCounters:
        traffic = usage.parse_traffic(_read_text("/proc/self/net/dev"))
        devices = {name for name in traffic if os.path.exists(f"/sys/class/net/{name}/device")}
        uplinks = [traffic[name] for name in usage.select_uplinks(traffic, devices)]
        return UsageCounters(
            cpu_s=usage.parse_host_cpu_s(_read_text("/proc/stat")),
            time_s=self._clock.now_s(),
            memory_bytes=usage.parse_host_memory_bytes(_read_text("/proc/meminfo")),
            receive_bytes=sum(received for received, _ in uplinks),
            transmit_bytes=sum(transmitted for _, transmitted in uplinks),
        )

    def _read_task(self, process: TaskProcess, paths: dict[str, str]) -> TaskCounters:
        # Timestamp each task separately, since a busy daemon can delay this thread between tasks.
        time_s = self._clock.now_s()
        cpu_s, memory_bytes = usage.parse_cgroup(
            {name: _read_text(path) for name, path in paths.items()}
        )
        net_dev = _read_text(f"/proc/{process.pid}/net/dev") if process.has_own_network else ""
        traffic = usage.parse_traffic(net_dev).values()
        return TaskCounters(
            time_s=time_s,
            cpu_s=cpu_s,
            memory_bytes=memory_bytes,
            receive_bytes=sum(received for received, _ in traffic),
            transmit_bytes=sum(transmitted for _, transmitted in traffic),
            pid=process.pid,
            age_s=(self._clock.now_ns() - process.started_ns) / 1e9,
        )


def _find_cgroup_files(process: TaskProcess) -> dict[str, str]:
    """Return the paths of a container's counters by name. Errors: OSError, ValueError."""
    paths = parse_counter_paths(_read_text(f"/proc/{process.pid}/cgroup"), process.container_id)
    names = usage.CGROUP_V2_FILES if "memory.current" in paths else usage.CGROUP_V1_FILES
    return {name: str(paths[name]) for name in names if name in paths and paths[name].exists()}


def _read_text(path: str) -> str:
    # Use `os.open`, because the built-in `open` costs three more system calls per file.
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        chunks = iter(lambda: os.read(descriptor, _READ_BYTES), b"")
        return b"".join(chunks).decode(errors="replace")
    finally:
        os.close(descriptor)

"""The OCI runtime (runc, crun), its bundles, and the monitor (conmon) of each container."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from pathlib import Path
from typing import Any, Protocol

from msgspec import Struct

from engine.settings import RuntimeBinary


class MonitorSpec(Struct, frozen=True, kw_only=True):
    """The options for creating a container under a monitor (conmon).

    `bundle` is the OCI bundle, in which the monitor also keeps its sockets and state files.

    If `log_path` is None, no log is written. `leave_stdin_open` keeps the container's stdin open
    after an attached client disconnects (OpenStdin without StdinOnce).
    """

    container_id: str
    bundle: Path
    runtime: RuntimeBinary
    log_path: Path | None
    tty: bool
    stdin: bool
    leave_stdin_open: bool


class ExecSpec(Struct, frozen=True, kw_only=True):
    """A process to start in a running container.

    `directory` belongs to the exec: it holds process.json (an OCI process object), and becomes the
    monitor's directory.
    """

    container_id: str
    exec_id: str
    directory: Path
    runtime: RuntimeBinary
    tty: bool
    stdin: bool


class MonitoredProcess(Struct, frozen=True):
    """The pids of a monitor and its process, saved so that a restarted daemon can find them.

    `monitor_start` is the monitor's start time (field 22 of /proc/PID/stat), to detect pid reuse.
    """

    directory: Path
    monitor_pid: int
    monitor_start: int
    pid: int


class MonitorExit(Struct, frozen=True):
    """The exit of a process; `exit_code` is None if the monitor died without reporting one.

    The code is 128+n if signal n killed the process. `finished_ns` is a Unix timestamp.
    """

    exit_code: int | None
    oom_killed: bool
    finished_ns: int


CreateContainer = Callable[[], Awaitable[MonitoredProcess]]
"""A single-use callback that makes the monitor create its container, for `OciRuntime.start`.

Errors:  RuntimeFailed with the runtime's message; everything but the bundle is cleaned up.
"""


class MonitorStream(Protocol):
    """One client's connection to the stdio of a monitored process."""

    async def read(self) -> tuple[int, bytes] | None:
        """Return the next stream number and its data, or None at EOF.

        Stream 1 is stdout or the TTY, and stream 2 is stderr.
        """

    async def write(self, data: bytes) -> None:
        """Write to the process's stdin. The data is discarded if the process has exited."""

    def write_eof(self) -> None:
        """Close stdin, unless the spec has `leave_stdin_open`."""

    def close(self) -> None:
        """Disconnect; the process continues."""


class Monitor(Protocol):
    """Starts monitors (conmon) and communicates with them."""

    def spawn(self, spec: MonitorSpec) -> AbstractAsyncContextManager[CreateContainer]:
        """Start a container's monitor, which initializes while the caller prepares the container.

        The directories of the bundle and the log must exist. The monitor is killed if the block
        exits without calling the `CreateContainer` callback.
        Errors:  Internal; RuntimeFailed if a program is missing.
        """

    async def exec(self, spec: ExecSpec) -> tuple[MonitoredProcess, MonitorStream | None]:
        """Run a process in a container; the stream is connected before its first output.

        After the process exits, the stream stays open for up to 2 s for its children's output.
        Errors:  RuntimeFailed (126 not executable, 127 not found, as in Docker).
        """

    async def attach(self, directory: Path) -> MonitorStream:
        """Connect to a created or running process."""

    def resize(self, directory: Path, height: int, width: int) -> None:
        """Set the terminal's size in characters."""

    def reopen_log(self, directory: Path) -> None:
        """Make the monitor reopen its log file, after a rotation has renamed it."""

    def has_unread_commands(self, directory: Path) -> bool:
        """Return whether the monitor has not yet read a command from `resize` or `reopen_log`."""

    def adopt(self, directory: Path) -> MonitoredProcess | None:
        """Find the monitor that an earlier daemon started; None if it has exited."""

    async def wait(self, monitored: MonitoredProcess) -> MonitorExit:
        """Return once the process has exited and the log holds all its output.

        Several callers may wait concurrently.
        """

    def watch_oom(
        self, monitored: MonitoredProcess, on_oom: Callable[[], None]
    ) -> AbstractContextManager[bool]:
        """Call `on_oom` whenever a container runs out of memory; yield whether it already did."""

    def last_exit(self, directory: Path) -> MonitorExit | None:
        """Return the exit that the monitor recorded while the daemon was down, if any."""


class OciRuntime(Protocol):
    """The commands of an OCI runtime such as runc."""

    async def start(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Start the process of a created container. Errors: RuntimeFailed."""

    async def delete(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Delete the runtime's state and cgroup, if they exist; remaining processes are killed."""

    async def pause(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Freeze all processes."""

    async def resume(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Resume frozen processes."""

    async def update(
        self, runtime: RuntimeBinary, container_id: str, resources: Mapping[str, Any]
    ) -> None:
        """Set a running container's limits, in the runtime's format. Errors: RuntimeFailed."""

    def signal(self, pid: int, number: int) -> None:
        """Send a signal to a container's init process, if it still exists."""

    def read_name(self, pid: int) -> str:
        """Return the name of a process's program; "" if the process is gone."""

    def kill_process_group(self, pid: int) -> None:
        """Kill an exec's process and its children, if they exist."""

    async def end_script(self, pid: int) -> None:
        """As `kill_process_group`, but leave no orphan to the container's first process."""

    async def list_ids(self) -> set[str]:
        """Return the ids of all containers for which the runtime has state."""


class Bundles(Protocol):
    """Manages the bundle directories, `<exec root>/containers/<id>/`.

    A bundle contains config.json, and a subdirectory `exec/<exec id>/` for each exec process.
    With `has_secrets`, the bundle gets its own tmpfs, even if the exec root is on disk.
    """

    def directory(self, container_id: str) -> Path:
        """Return the path of a container's bundle, whether it exists or not."""

    async def create(self, container_id: str, *, has_secrets: bool = False) -> Path:
        """Create an empty bundle, replacing an older one; return its path. Errors: Internal."""

    async def write_config(self, container_id: str, spec: Mapping[str, Any]) -> None:
        """Write the OCI config into a new bundle.

        Errors:  Internal on a disk error; RuntimeFailed if /dev, /proc or /sys of the
                 container's rootfs is a symlink, which could redirect mounts to the host.
        """

    async def write_exec(
        self,
        container_id: str,
        exec_id: str,
        process: Mapping[str, Any],
        *,
        has_secrets: bool = False,
    ) -> Path:
        """Create an exec's directory with this OCI process object; return it. Errors: Internal."""

    async def remove_exec(self, container_id: str, exec_id: str) -> None:
        """Delete an exec's directory, if it exists."""

    async def remove(self, container_id: str) -> None:
        """Delete a bundle and its content, if it exists."""

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have a bundle."""

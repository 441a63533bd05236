"""Run the commands of the OCI runtime (runc or crun): start, delete, pause, resume and update.

`runc start` only reads the exec fifo, and `runc delete` only removes directories, yet they cost
7 ms and 15 ms of CPU. This module therefore does both directly. It falls back to the runtime if
the state on disk has an unexpected format, or if there are hooks to run.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec

from engine.runtime.adapters import pidfd
from engine.runtime.adapters.cgroup import set_frozen
from engine.runtime.adapters.process_tree import kill_children_first
from engine.runtime.adapters.runtime_command import (
    build_global_arguments,
    find_binary,
    get_runtime_name,
    state_root,
)
from engine.runtime.core.block_limits import iter_cgroup_writes
from engine.runtime.core.runtime_errors import RuntimeFailed, exit_code_for_error, parse_last_error
from engine.settings import LiveSettings, RuntimeBinary
from skep.api.errors import Internal
from skep.process import linux
from skep.process.commands import run_command
from skep.process.tasks import finish_in_thread, wait_readable

_TIMEOUT_S = 60.0
_START_TIMEOUT_S = 10.0


class _Config(msgspec.Struct, frozen=True):
    """The `config` object of state.json; only its hooks are needed, and they may be null."""

    Hooks: dict[str, list[Any] | None] | None = None


class _State(msgspec.Struct):
    """The fields of the runtime's state.json that this module needs."""

    init_process_pid: int
    init_process_start: int
    cgroup_paths: dict[str, str] = {}
    config: _Config = _Config()

    def has_hooks(self, name: str) -> bool:
        """Return whether the container has hooks for this stage of its lifecycle."""
        return bool((self.config.Hooks or {}).get(name))


class Runc:
    """Implements `OciRuntime` for runc and for runtimes with the same command line (crun)."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings

    async def start(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Start the process of a created container. Errors: RuntimeFailed."""
        directory = self._directory(runtime, container_id)
        if get_runtime_name(runtime) == "runc":
            state = _read_state(directory)
            has_hooks = state is not None and state.has_hooks("poststart")
            if not has_hooks and await _read_exec_fifo(directory / "exec.fifo"):
                return
        await self._run(runtime, container_id, "start")

    async def delete(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Delete the runtime's state and cgroup, if they exist; remaining processes are killed."""
        directory = self._directory(runtime, container_id)
        if not directory.exists():
            return
        if get_runtime_name(runtime) == "runc" and await finish_in_thread(
            _delete_directly, directory
        ):
            return
        await self._run(runtime, container_id, "delete", "--force")

    async def pause(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Freeze all processes."""
        if not await self._set_frozen(runtime, container_id, frozen=True):
            await self._run(runtime, container_id, "pause")

    async def resume(self, runtime: RuntimeBinary, container_id: str) -> None:
        """Resume frozen processes."""
        if not await self._set_frozen(runtime, container_id, frozen=False):
            await self._run(runtime, container_id, "resume")

    async def update(
        self, runtime: RuntimeBinary, container_id: str, resources: Mapping[str, Any]
    ) -> None:
        """Set a running container's limits. Errors: RuntimeFailed."""
        with _open_memfd(msgspec.json.encode(resources)) as path:
            await self._run(runtime, container_id, "update", "--resources", path)
        state = _read_state(self._directory(runtime, container_id))
        if state is not None and (block_io := resources.get("blockIO")):
            await finish_in_thread(_apply_block_io_limits, state.cgroup_paths, block_io)

    def signal(self, pid: int, number: int) -> None:
        """Send a signal to a container's init process, if it still exists."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)

    def read_name(self, pid: int) -> str:
        """Return the name of a process's program; "" if the process is gone."""
        try:
            return os.fsdecode(Path(f"/proc/{pid}/comm").read_bytes()).strip()
        except OSError:
            return ""

    def kill_process_group(self, pid: int) -> None:
        """Kill an exec's process and its children, if they exist."""
        # The runtime makes the process a session leader, so its pid is also its process group id.
        for target in (-pid, pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(target, signal.SIGKILL)

    async def end_script(self, pid: int) -> None:
        """As `kill_process_group`, but leave no orphan to the container's first process."""
        await finish_in_thread(kill_children_first, pid)

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have a state directory under `runtime/`."""
        return await asyncio.to_thread(_list_ids, self._settings.current.exec_root / "runtime")

    async def _set_frozen(self, runtime: RuntimeBinary, container_id: str, *, frozen: bool) -> bool:
        if get_runtime_name(runtime) != "runc":
            return False
        state = _read_state(self._directory(runtime, container_id))
        if state is None:
            return False
        return await finish_in_thread(set_frozen, state.cgroup_paths, frozen=frozen)

    def _directory(self, runtime: RuntimeBinary, container_id: str) -> Path:
        return state_root(self._settings.current.exec_root, runtime, container_id) / container_id

    async def _run(self, runtime: RuntimeBinary, container_id: str, *command: str) -> None:
        root = state_root(self._settings.current.exec_root, runtime, container_id)
        try:
            result = await run_command(
                find_binary(runtime.path),
                *build_global_arguments(root, runtime, None),
                *("--log-format", "json"),
                *command,
                container_id,
                timeout_s=_TIMEOUT_S,
            )
        except TimeoutError as error:
            raise Internal(f"{get_runtime_name(runtime)} {command[0]} timed out") from error
        if result.returncode:
            message = parse_last_error(
                result.stderr, result.stderr.decode(errors="replace").strip()
            )
            raise RuntimeFailed(
                f"OCI runtime {command[0]} failed: {message}: unknown", exit_code_for_error(message)
            )


@contextlib.contextmanager
def _open_memfd(content: bytes) -> Iterator[str]:
    """Yield the path of a memfd with this content, which other processes can read."""
    descriptor = linux.memfd_create("skep-resources")
    try:
        os.write(descriptor, content)
        yield f"/proc/{os.getpid()}/fd/{descriptor}"
    finally:
        os.close(descriptor)


async def _read_exec_fifo(fifo: Path) -> bool:
    """Unblock a created container by reading its exec fifo; return False on failure."""
    try:
        descriptor = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        async with asyncio.timeout(_START_TIMEOUT_S):
            await wait_readable(descriptor)
        has_started = bool(os.read(descriptor, 1))
    except (TimeoutError, OSError):
        return False
    finally:
        os.close(descriptor)
    if has_started:
        # The runtime distinguishes "created" from "running" by the existence of the fifo.
        with contextlib.suppress(FileNotFoundError):
            os.unlink(fifo)
    return has_started


def _read_state(directory: Path) -> _State | None:
    try:
        return msgspec.json.decode((directory / "state.json").read_bytes(), type=_State)
    except (OSError, msgspec.MsgspecError):
        return None


def _delete_directly(directory: Path) -> bool:
    """Delete an exited container's cgroups and state; return False if the runtime must do it."""
    state = _read_state(directory)
    if state is None or state.has_hooks("poststop"):
        return False
    if pidfd.start_time(state.init_process_pid) == state.init_process_start:
        return False
    if any(path.endswith(".scope") for path in state.cgroup_paths.values()):
        return False  # let the runtime wait for systemd to stop the scope and release its name
    if not state.cgroup_paths or not _remove_cgroups(state.cgroup_paths):
        return False
    shutil.rmtree(directory, ignore_errors=True)
    return not directory.exists()


def _apply_block_io_limits(cgroup_paths: Mapping[str, str], block_io: Mapping[str, Any]) -> None:
    """Write the block I/O limits to the cgroup, because runc before 1.2 does not update them."""
    cgroup = Path(cgroup_paths.get("blkio") or cgroup_paths.get("", ""))
    for name, line in iter_cgroup_writes(block_io, unified="blkio" not in cgroup_paths):
        try:
            (cgroup / name).write_text(line)
        except OSError as error:
            raise RuntimeFailed(f"cannot limit a device: {name}: {error.strerror}") from error


def _remove_cgroups(cgroup_paths: Mapping[str, str]) -> bool:
    for path in set(cgroup_paths.values()):
        # A controller that the container has not joined is listed with its root cgroup. Removing
        # that fails, and the caller then falls back to the runtime.
        try:
            os.rmdir(path)
        except FileNotFoundError:
            continue
        except OSError:
            return False
    return True


def _list_ids(root: Path) -> set[str]:
    return {
        state_dir.name
        for runtime_dir in _list_subdirectories(root)
        for state_dir in _list_subdirectories(runtime_dir)
    }


def _list_subdirectories(directory: Path) -> list[Path]:
    try:
        return [entry for entry in directory.iterdir() if entry.is_dir()]
    except FileNotFoundError:
        return []

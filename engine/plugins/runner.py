"""Run a plugin's process with conmon and the OCI runtime."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from engine.plugins.content import mount_rootfs
from engine.plugins.core.config import resolve_settings
from engine.plugins.core.oci_spec import build_plugin_spec
from engine.plugins.core.record import PluginRecord
from engine.plugins.disk import (
    PluginDisk,
    detach_dead_mounts,
    make_shared,
    run_on_disk,
    unmount_tree,
)
from engine.runtime.ports.host import Kernel
from engine.runtime.ports.runtime import Bundles, Monitor, MonitoredProcess, MonitorSpec, OciRuntime
from engine.settings import LiveSettings
from skep.api.errors import InvalidArgument
from skep.process.printable import sanitize_line
from skep.process.tasks import finish_in_thread

_STOP_TIMEOUT_S: Final = 10.0
_MAX_SOCKET_PATH_BYTES: Final = 107
_MAX_LOG_BYTES: Final = 10 << 20
_LOG_CHECK_INTERVAL_S: Final = 10.0
_LOG_TAIL_BYTES: Final = 4096
# A marker file in the bundle that distinguishes a started process from one that was only created.
_STARTED: Final = "started"


@dataclass(frozen=True, slots=True, kw_only=True)
class ConmonPluginRunner:
    """Implements `PluginRunner`."""

    settings: LiveSettings
    disk: PluginDisk
    monitor: Monitor
    runtime: OciRuntime
    bundles: Bundles
    kernel: Kernel
    resolve_cgroups_path: Callable[[str], str]

    async def start(self, record: PluginRecord) -> None:
        """Start a new process; see `PluginRunner.start`."""
        paths, settings = self.disk.locate(record), self.settings.current
        runtime = settings.runtimes[settings.default_runtime]
        spec = await self._build_spec(record)
        await self._delete_process(record)
        await run_on_disk(self._prepare_directories, record)
        await mount_rootfs(paths.content)
        bundle = await self.bundles.create(record.id)
        await self.bundles.write_config(record.id, spec)
        monitor_spec = MonitorSpec(
            container_id=record.id,
            bundle=bundle,
            runtime=runtime,
            log_path=paths.log,
            tty=False,
            stdin=False,
            leave_stdin_open=False,
        )
        async with self.monitor.spawn(monitor_spec) as create:
            await create()
        await self.runtime.start(runtime, record.id)
        await run_on_disk((bundle / _STARTED).touch)

    def is_running(self, record: PluginRecord) -> bool:
        """Return whether this daemon, or an earlier one, has started a process that still runs."""
        bundle = self.bundles.directory(record.id)
        has_exited = self._find_process(record) is None or self.monitor.last_exit(bundle)
        return not has_exited and (bundle / _STARTED).exists()

    def is_listening(self, record: PluginRecord) -> bool:
        """Return whether the plugin's socket accepts a connection."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as client:
            return client.connect_ex(str(self.disk.locate(record).socket)) == 0

    async def wait(self, record: PluginRecord) -> str:
        """Wait for the process to exit, rotating its log as needed; return the exit reason."""
        bundle, log = self.bundles.directory(record.id), self.disk.locate(record).log
        if process := self._find_process(record):
            while not await self._wait_for_exit(process, _LOG_CHECK_INTERVAL_S):
                await finish_in_thread(self._rotate_open_log, log, bundle)
        status = self.monitor.last_exit(bundle)
        reason = f"it exited with code {status.exit_code}" if status else "its monitor died"
        last_line = await asyncio.to_thread(_read_last_line, log)
        return f"{reason}; {log} ends with: {last_line}" if last_line else reason

    async def stop(self, record: PluginRecord) -> None:
        """Stop the process, if any, and release the mounts."""
        if self.is_running(record) and (process := self._find_process(record)):
            self.runtime.signal(process.pid, signal.SIGTERM)
            await self._wait_for_exit(process, _STOP_TIMEOUT_S)
        await self._delete_process(record)
        paths = self.disk.locate(record)
        await run_on_disk(unmount_tree, paths.directory)
        await run_on_disk(self.disk.delete, paths.socket.parent)

    def _find_process(self, record: PluginRecord) -> MonitoredProcess | None:
        return self.monitor.adopt(self.bundles.directory(record.id))

    async def _wait_for_exit(self, process: MonitoredProcess, timeout_s: float) -> bool:
        try:
            await asyncio.wait_for(self.monitor.wait(process), timeout_s)
        except TimeoutError:
            return False
        return True

    async def _delete_process(self, record: PluginRecord) -> None:
        process = self._find_process(record)
        for runtime in self.settings.current.runtimes.values():  # the default may have changed
            await self.runtime.delete(runtime, record.id)
        # Wait for the old monitor, or it could write its exit file into the next bundle.
        if process is not None:
            await self._wait_for_exit(process, _STOP_TIMEOUT_S)
        await self.bundles.remove(record.id)

    async def _build_spec(self, record: PluginRecord) -> dict[str, Any]:
        devices = {}
        for device in resolve_settings(record).Devices:
            if not device.Path:
                raise InvalidArgument(f"a device has no path: set {device.Name}.path")
            devices[device.Path] = await self.kernel.find_devices(device.Path)
        return build_plugin_spec(
            record,
            self.disk.locate(record),
            features=self.kernel.features(),
            devices=devices,
            cgroups_path=self.resolve_cgroups_path(record.id),
            hostname=socket.gethostname(),
        )

    def _prepare_directories(self, record: PluginRecord) -> None:
        paths = self.disk.locate(record)
        if len(bytes(paths.socket)) > _MAX_SOCKET_PATH_BYTES:
            raise InvalidArgument(f"{paths.socket} is too long for a socket: shorten exec-root")
        paths.socket.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        paths.socket.unlink(missing_ok=True)
        _rotate_if_full(paths.log)
        if record.config.PropagatedMount:
            make_shared(paths.propagated_mount)
            detach_dead_mounts(paths.propagated_mount)

    def _rotate_open_log(self, log: Path, bundle: Path) -> None:
        _rotate_if_full(log)
        # This check also completes a rotation that an earlier daemon's crash interrupted.
        if not log.exists():
            self.monitor.reopen_log(bundle)


def _rotate_if_full(log: Path) -> None:
    with suppress(OSError):
        if log.stat().st_size > _MAX_LOG_BYTES:
            log.replace(f"{log}.1")


def _read_last_line(log: Path) -> str:
    """Return the last line of output, without conmon's timestamp, stream and flag."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - _LOG_TAIL_BYTES))
            line = file.read().rstrip().rpartition(b"\n")[2]
    except OSError:
        return ""
    return sanitize_line(line.split(b" ", 3)[-1].decode(errors="replace"))

"""Apply `json-log-files` and `docker-paths` at daemon startup, or undo their effects."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path

import structlog

from engine.adapters.mounts import detach
from engine.containers.env import ContainersEnv
from engine.docker_files.json_logs import JsonLogWriters
from engine.settings import Settings
from skep.api.data_root import DOCKER_DATA_ROOT, JSON_LOGS_DIRECTORY, JSON_LOGS_MARKER
from skep.api.errors import Conflict
from skep.process import linux
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_THREADS = 2
# Deliberately different from 0710, the mode that dockerd sets on its containers directory, so that
# dockerd's chmod fails on the read-only mount and dockerd refuses to start. If it did start, the
# mount would hide its containers, and it would treat their volumes and layers as unused.
_DIRECTORY_MODE = 0o750

_DOCKER_LOGS = Path(DOCKER_DATA_ROOT, "containers")
_DOCKER_PID_FILE = Path("/run/docker.pid")


async def set_up(env: ContainersEnv, resources: AsyncExitStack) -> None:
    """Prepare the directories and the JSON log writers. Call it before restoring containers."""
    settings = env.settings.current
    try:
        await finish_in_thread(_prepare_directories, settings)
    except (Conflict, OSError) as error:
        log.warning("daemon.docker_files_incomplete", reason=str(error))
    if settings.json_log_files:
        executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="log-json")
        resources.callback(executor.shutdown, wait=False)
        env.tracker.json_logs = JsonLogWriters(
            env, settings.data_root / JSON_LOGS_DIRECTORY, executor
        )


def _prepare_directories(settings: Settings) -> None:
    containers, logs = settings.data_root / "containers", settings.data_root / JSON_LOGS_DIRECTORY
    for directory in (containers, logs):  # both must exist, as containers may bind-mount them
        directory.mkdir(parents=True, exist_ok=True)
    logs.chmod(_DIRECTORY_MODE)
    (logs / JSON_LOGS_MARKER).touch()
    for path in logs.iterdir():
        # Delete stale JSON logs, including those left when an older release removed a container.
        if path.is_dir() and not (settings.json_log_files and (containers / path.name).exists()):
            shutil.rmtree(path, ignore_errors=True)
    if settings.json_log_files and settings.docker_paths:
        mount_logs(logs, settings.data_root)
    else:
        _unmount_logs(logs)
    if not settings.json_log_files:
        (logs / JSON_LOGS_MARKER).unlink()


def mount_logs(directory: Path, data_root: Path) -> None:
    """Mount the JSON log directory at Docker's path. Idempotent. Errors: Conflict, OSError.

    A read-only bind mount covers Docker's directory and changes no file in it. The mount outlives
    the daemon, because a log shipper loses its read offset when a file disappears.
    """
    if not _is_mounted(directory):
        if _is_dockerd_running():
            raise Conflict(
                f"dockerd is running, and may use {_DOCKER_LOGS}: stop it, and restart Skep"
            )
        if _DOCKER_LOGS.resolve().is_relative_to(data_root.resolve()):
            raise Conflict(f"{_DOCKER_LOGS} is in Skep's data root: let shippers read {directory}")
        if (_DOCKER_LOGS / JSON_LOGS_MARKER).exists():
            detach(_DOCKER_LOGS)  # a stale mount from a previous data root
        for path in (_DOCKER_LOGS.parent, _DOCKER_LOGS):
            path.mkdir(mode=0o710, exist_ok=True)
        linux.mount(str(directory), _DOCKER_LOGS, None, linux.MS_BIND, None)
    linux.mount(None, _DOCKER_LOGS, None, linux.MS_BIND | linux.MS_REMOUNT | linux.MS_RDONLY, None)


def _unmount_logs(directory: Path) -> None:
    """Undo `mount_logs` of this directory. Errors: OSError."""
    if _is_mounted(directory):
        detach(_DOCKER_LOGS)


def _is_mounted(directory: Path) -> bool:
    try:
        return _DOCKER_LOGS.samefile(directory)
    except OSError:
        return False


def _is_dockerd_running() -> bool:
    try:
        return Path(f"/proc/{int(_DOCKER_PID_FILE.read_text())}/comm").read_text() == "dockerd\n"
    except (OSError, ValueError):
        return False

"""Apply `json-log-files` and `docker-paths` at the daemon's start, or undo their effects."""

from __future__ import annotations

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack

import structlog

from engine.containers.env import ContainersEnv
from engine.docker_files.host_mount import mount_logs, unmount_logs
from engine.docker_files.json_logs import JsonLogWriters
from engine.settings import Settings
from skep.api.data_root import JSON_LOGS_DIRECTORY, JSON_LOGS_MARKER
from skep.api.errors import Conflict
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_THREADS = 2
# dockerd sets 0710 on its directory. That fails on the read-only mount, so dockerd refuses to
# start, and cannot mistake the volumes and layers of its hidden containers for unused ones.
_DIRECTORY_MODE = 0o750


async def set_up(env: ContainersEnv, resources: AsyncExitStack) -> None:
    """Prepare the directories and the writers. Call it before the containers are restored."""
    settings = env.settings.current
    try:
        await finish_in_thread(_prepare_directories, settings)
    except (Conflict, OSError) as error:
        log.warning("daemon.docker_files_incomplete", reason=str(error))
    if settings.json_log_files:
        executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="log-json")
        resources.callback(executor.shutdown, wait=False)
        env.live.json_logs = JsonLogWriters(env, settings.data_root / JSON_LOGS_DIRECTORY, executor)


def _prepare_directories(settings: Settings) -> None:
    containers, logs = settings.data_root / "containers", settings.data_root / JSON_LOGS_DIRECTORY
    for directory in (containers, logs):  # containers may mount them
        directory.mkdir(parents=True, exist_ok=True)
    logs.chmod(_DIRECTORY_MODE)
    (logs / JSON_LOGS_MARKER).touch()
    for path in logs.iterdir():
        # An older release removes containers without their JSON logs.
        if path.is_dir() and not (settings.json_log_files and (containers / path.name).exists()):
            shutil.rmtree(path, ignore_errors=True)
    if settings.json_log_files and settings.docker_paths:
        mount_logs(logs, settings.data_root)
    else:
        unmount_logs(logs)
    if not settings.json_log_files:
        (logs / JSON_LOGS_MARKER).unlink()

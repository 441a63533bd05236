"""Keep containers outside the swarm from writing to data whose only writer must be a task.

A task's container lists such volumes and folders in `EXCLUSIVE_LABEL`. The rule has two sides:

- The task does not start beside any container that can write there, now or after the next boot.
- Beside the running task, no container starts that looks like a second server. Other containers
  do start, since a shell or a backup script often mounts a volume without `:ro`.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator

from engine.containers.core.container_state import Status
from engine.containers.core.restart import should_restart_at_boot
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.owners import COMPOSE_PROJECT_LABEL
from skep.api.errors import Conflict
from skep.api.types.claims import EXCLUSIVE_LABEL, describe_data, describe_outside_writer

_COMPOSE_ONE_OFF_LABEL = "com.docker.compose.oneoff"


def check_exclusive_mounts(env: ContainersEnv, record: ContainerRecord) -> None:
    """Refuse to start a second writer. The caller holds the container's lock. Errors: Conflict."""
    if record.is_task:
        if reason := explain_outside_writer(env, record):
            raise Conflict(f"the task needs {reason}")
        return
    if not (sources := _list_written_sources(record)):
        return
    for task in env.store.unfiltered.all():
        shared = sources & _list_exclusive_sources(task)
        if not shared or not (task.state.has_process or _is_starting(env, task)):
            continue
        if _is_long_lived(record) or (record.path, record.args) == (task.path, task.args):
            raise Conflict(
                f"{describe_data(min(shared))} allows one writer, and the task {task.name} writes "
                "to it: mount it read-only, or remove the task's service first"
            )


def explain_outside_writer(env: ContainersEnv, task: ContainerRecord) -> str:
    """Describe the data and the container that keep a task from starting; "" if there is none."""
    if sources := _list_exclusive_sources(task):
        for record, written in _iter_outside_containers(env):
            if sources & written and (_may_run(record) or _is_starting(env, record)):
                return describe_outside_writer(min(sources & written), record.name)
    return ""


def map_long_lived_writers(env: ContainersEnv) -> dict[str, str]:
    """Map volumes and folders to the name of a long-lived writer outside the swarm.

    Short-lived containers are left out, since the result would soon be stale.
    """
    return {
        source: record.name
        for record, written in _iter_outside_containers(env)
        if _is_long_lived(record) and _may_run(record)
        for source in written
    }


def _iter_outside_containers(env: ContainersEnv) -> Iterator[tuple[ContainerRecord, set[str]]]:
    records = (record for record in env.store.unfiltered.all() if not record.is_task)
    return ((record, _list_written_sources(record)) for record in records)


def _list_written_sources(record: ContainerRecord) -> set[str]:
    return {
        mount.volume or posixpath.normpath(mount.source)
        for mount in record.mounts
        if mount.kind in ("volume", "bind") and not mount.read_only
    }


def _list_exclusive_sources(record: ContainerRecord) -> set[str]:
    text = (record.config.Labels or {}).get(EXCLUSIVE_LABEL, "") if record.is_task else ""
    return set(text.split(",")) if text else set()


def _may_run(record: ContainerRecord) -> bool:
    """Return whether a container runs, or its restart policy starts it at the next boot."""
    return record.state.is_running or (
        record.state.status is Status.EXITED
        and should_restart_at_boot(
            record.host_config.RestartPolicy,
            exit_code=record.state.exit_code,
            failures=1,
            stop_requested=record.stopped_by_user,
        )
    )


def _is_starting(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a start may be in progress: it holds the lock until the record shows it."""
    return env.tracker.get_or_create(record.id).lock.locked()


def _is_long_lived(record: ContainerRecord) -> bool:
    """Return whether a container has a restart policy, or is a service of a Compose project."""
    labels = record.config.Labels or {}
    is_service = COMPOSE_PROJECT_LABEL in labels and labels.get(_COMPOSE_ONE_OFF_LABEL) != "True"
    return is_service or record.host_config.RestartPolicy.Name not in ("", "no")

"""Switch a group of containers over from Docker to Skep atomically.

    stop the originals, copy volumes, create replacements ─ error, interruption ──► roll back
    commit: restart policies of the originals become "no" ┐ interruption ─────────► complete
    start the replacements, wait until they are healthy   ┘ error ────────────────► roll back

Each phase is written to the journal before it starts. Rolling back and completing are idempotent.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from msgspec.structs import replace

from agent.migration.core.groups import ContainerGroup
from agent.migration.core.inventory import Inventory, Json, get_name, get_restart_policy, is_running
from agent.migration.core.journal import MovedContainer, Switchover
from agent.migration.core.requests import (
    build_container_request,
    select_changed_paths,
    select_deleted_paths,
)
from agent.migration.daemon import DaemonClient, DaemonError, with_query
from agent.migration.env import MigrationEnv
from agent.migration.transfer import copy_volume, resolve_image
from skep.api.errors import Conflict

_HEALTH_TIMEOUT_S = 120.0
_MIN_UPTIME_S = 1.0  # a container that exits within this time has failed to start
_POLL_S = 0.1
_MAX_CONCURRENT_STOPS = 16
_MAX_LISTED_PATHS = 5


def switch_over(
    env: MigrationEnv, inventory: Inventory, group: ContainerGroup, volumes: Sequence[Json]
) -> None:
    """Move a group of containers and their volumes to Skep.

    If this raises an exception, the caller must call `finish_switchover`.
    """
    if conflicts := env.skep_api.fetch_container_states().keys() & set(map(get_name, group)):
        raise Conflict(f"a container {min(conflicts)} was created on Skep meanwhile")
    members = tuple(
        _capture_state(env.docker_api.get(f"/containers/{container['Id']}/json"))
        for container in group
    )
    switchover = Switchover(members=members, volumes=tuple(map(get_name, volumes)))
    env.journal.record_switchover(switchover)
    _stop_on_docker(env.docker_api, members)
    for volume in volumes:
        copy_volume(env, inventory, volume)
    members = tuple(
        replace(member, new_id=create_replacement(env, inventory, container))
        for member, container in zip(members, group, strict=True)
    )
    switchover = replace(switchover, members=members)
    env.journal.record_switchover(replace(switchover, is_committed=True))
    try:
        for member in members:
            _start_replacement(env, member)
        if running := [
            member for member in members if member.was_running and not member.was_paused
        ]:
            time.sleep(_MIN_UPTIME_S)
        for member in running:
            _wait_healthy(env.skep_api, member)
    except DaemonError:
        env.journal.record_switchover(switchover)
        raise
    env.journal.record_switchover(None)


def finish_switchover(env: MigrationEnv) -> None:
    """Complete or roll back the switchover in progress, if there is one. Errors: Unavailable."""
    switchover = env.journal.current.switch
    if switchover is None:
        return
    names = ", ".join(member.name for member in switchover.members)
    if not switchover.is_committed:
        _discard_replacements(env, switchover)
    for member in switchover.members:
        try:
            (_start_replacement if switchover.is_committed else _restore_on_docker)(env, member)
        except DaemonError as error:
            env.progress.print_line(
                f"container {member.name} needs your attention: {error.message}"
            )
    env.journal.record_switchover(None)
    env.progress.print_line(
        f"{names}: {'now on Skep' if switchover.is_committed else 'back on Docker'}"
    )


def _capture_state(container: Json) -> MovedContainer:
    return MovedContainer(
        name=get_name(container),
        old_id=container["Id"],
        was_running=is_running(container),
        was_paused=container["State"]["Paused"],
        restart_policy=get_restart_policy(container),
    )


def _stop_on_docker(docker_api: DaemonClient, members: Sequence[MovedContainer]) -> None:
    """Stop the containers concurrently, because each may use its full stop timeout."""
    targets = [f"/containers/{member.old_id}/stop" for member in members if member.was_running]
    with ThreadPoolExecutor(_MAX_CONCURRENT_STOPS) as pool:
        list(pool.map(docker_api.post, targets))


def _start_replacement(env: MigrationEnv, member: MovedContainer) -> None:
    if env.docker_api.fetch_container_states().get(member.name) == "running":
        raise DaemonError(f"{member.name} was started on Docker meanwhile")
    _set_restart_policy(env.docker_api, member, {"Name": "no"})
    if member.was_running and env.skep_api.fetch_container_states().get(member.name) == "created":
        _start(env.skep_api, member.new_id, member)


def _discard_replacements(env: MigrationEnv, switchover: Switchover) -> None:
    """Remove the replacements. Copied volumes stay until the next attempt replaces them."""
    states = env.skep_api.fetch_container_states()
    for member in reversed(switchover.members):
        # If the new id was not recorded, match by name, provided that the container never ran.
        if member.new_id in states or states.get(member.name) == "created":
            env.skep_api.delete(f"/containers/{member.name}?force=1")
    for name in switchover.volumes & env.journal.current.volumes.keys():
        env.journal.record_volume(name, None)


def _restore_on_docker(env: MigrationEnv, member: MovedContainer) -> None:
    """Roll back a container: restore its restart policy, and start it if it was running."""
    _set_restart_policy(env.docker_api, member, member.restart_policy)
    if member.was_running:
        # A stop request of the interrupted run may still be in progress. Wait for it, or it would
        # stop the container again after the start below.
        env.docker_api.post(f"/containers/{member.old_id}/stop")
        _start(env.docker_api, member.old_id, member)


def _set_restart_policy(docker_api: DaemonClient, member: MovedContainer, policy: Json) -> None:
    if member.restart_policy:
        docker_api.post(f"/containers/{member.old_id}/update", {"RestartPolicy": policy})


def _start(daemon: DaemonClient, container_id: str, member: MovedContainer) -> None:
    daemon.post(f"/containers/{container_id}/start")
    if member.was_paused:
        daemon.post(f"/containers/{container_id}/pause")


def _wait_healthy(skep_api: DaemonClient, member: MovedContainer) -> None:
    """Wait until a container runs and passes its health check, if any. Errors: DaemonError."""
    deadline = time.monotonic() + _HEALTH_TIMEOUT_S
    has_retried = False
    while True:
        state = skep_api.get(f"/containers/{member.new_id}/json")["State"]
        health = (state.get("Health") or {}).get("Status", "none")
        if state["Status"] == "running" and health in {"healthy", "none"}:
            return
        if not state["Running"] and state["ExitCode"] == 0:
            return
        if not state["Running"] and not has_retried:
            # Retry once: the container may depend on another in its group that was not yet healthy.
            has_retried = True
            skep_api.post(f"/containers/{member.new_id}/start")
            time.sleep(_MIN_UPTIME_S)
        elif not state["Running"] or health == "unhealthy" or time.monotonic() > deadline:
            reason = health if state["Running"] else f"exit code {state['ExitCode']}"
            raise DaemonError(f"it does not work on the new side ({member.name}: {reason})")
        time.sleep(_POLL_S)


def create_replacement(env: MigrationEnv, inventory: Inventory, container: Json) -> str:
    """Recreate a stopped container on Skep, with its writable layer; return the new id."""
    request = {
        **build_container_request(container, inventory),
        "Image": resolve_image(env, container),
    }
    new_id: str = env.skep_api.post(
        with_query("/containers/create", name=get_name(container)), request
    )["Id"]
    if not container["HostConfig"].get("ReadonlyRootfs"):
        _copy_changed_files(env, container, new_id)
    return new_id


def _copy_changed_files(env: MigrationEnv, container: Json, new_id: str) -> None:
    container_url = f"/containers/{container['Id']}"
    changes = env.docker_api.get(f"{container_url}/changes") or []
    for path in select_changed_paths(changes, _resolve_mount_points(env, container)):
        archive = env.docker_api.stream(with_query(f"{container_url}/archive", path=path))
        directory = path.rpartition("/")[0] or "/"
        env.skep_api.upload(
            "PUT", with_query(f"/containers/{new_id}/archive", path=directory), archive
        )
    if deleted_paths := select_deleted_paths(changes):
        listing = ", ".join(deleted_paths[:_MAX_LISTED_PATHS]) + (
            ", …" if deleted_paths[_MAX_LISTED_PATHS:] else ""
        )
        env.progress.print_line(
            f"note: files that {get_name(container)} had deleted exist again: {listing}"
        )


def _resolve_mount_points(env: MigrationEnv, container: Json) -> list[str]:
    """Return the targets of all mounts, with symlinks such as /var/run resolved."""
    targets = [mount["Destination"] for mount in container.get("Mounts") or []]
    paths = []
    for target in (*targets, *(container["HostConfig"].get("Tmpfs") or ())):
        path = ""
        for name in filter(None, target.split("/")):
            path = env.docker_api.read_link(container["Id"], f"{path}/{name}") or f"{path}/{name}"
        paths.append(path)
    return paths

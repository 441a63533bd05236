"""Recreate a stopped Docker container on Skep, including the files in its writable layer."""

from __future__ import annotations

from agent.core.migration.inventory import Inventory, Json, get_name
from agent.core.migration.requests import (
    build_container_request,
    select_changed_paths,
    select_deleted_paths,
)
from agent.migration.daemon import with_query
from agent.migration.env import MigrationEnv
from agent.migration.images import resolve_image

_MAX_LISTED_PATHS = 5


def create_replacement(env: MigrationEnv, docker_inventory: Inventory, container: Json) -> str:
    """Return the id of a new container with the same image, settings and files."""
    request = {
        **build_container_request(container, docker_inventory),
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

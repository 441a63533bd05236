"""Recreate a stopped container on the new daemon."""

from __future__ import annotations

from agent.core.migration.changed_files import changed_paths, deleted_paths
from agent.core.migration.inventory import Inventory, Json, name_of
from agent.core.migration.requests import container_request
from agent.migration.daemon import with_query
from agent.migration.env import MigrationEnv
from agent.migration.images import resolve_image

_MAX_LISTED_PATHS = 5


def create_replacement(env: MigrationEnv, old: Inventory, container: Json) -> str:
    """Return the id of a new container with the same image, settings and files."""
    request = {**container_request(container, old), "Image": resolve_image(env, container)}
    new_id: str = env.new.post(with_query("/containers/create", name=name_of(container)), request)[
        "Id"
    ]
    if not container["HostConfig"].get("ReadonlyRootfs"):
        _copy_changed_files(env, container, new_id)
    return new_id


def _copy_changed_files(env: MigrationEnv, container: Json, new_id: str) -> None:
    source = f"/containers/{container['Id']}"
    changes = env.old.get(f"{source}/changes") or []
    for path in changed_paths(changes, _mount_points(env, container)):
        archive = env.old.stream(with_query(f"{source}/archive", path=path))
        directory = path.rpartition("/")[0] or "/"
        env.new.upload("PUT", with_query(f"/containers/{new_id}/archive", path=directory), archive)
    if deleted := deleted_paths(changes):
        listing = ", ".join(deleted[:_MAX_LISTED_PATHS]) + (
            ", …" if deleted[_MAX_LISTED_PATHS:] else ""
        )
        env.progress.print_line(
            f"note: files that {name_of(container)} had deleted exist again: {listing}"
        )


def _mount_points(env: MigrationEnv, container: Json) -> list[str]:
    """Return the targets of all mounts, with symlinks such as /var/run resolved."""
    targets = [mount["Destination"] for mount in container.get("Mounts") or []]
    paths = []
    for target in (*targets, *(container["HostConfig"].get("Tmpfs") or ())):
        path = ""
        for name in filter(None, target.split("/")):
            path = env.old.link_target(container["Id"], f"{path}/{name}") or f"{path}/{name}"
        paths.append(path)
    return paths

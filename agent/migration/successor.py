"""Create a stopped container's counterpart on the new side."""

from __future__ import annotations

from agent.core.migration.changed_files import changed_paths, deleted_paths
from agent.core.migration.inventory import Inventory, Json, name_of
from agent.core.migration.requests import container_request
from agent.migration.daemon import query
from agent.migration.env import MigrationEnv
from agent.migration.images import image_for

_SHOWN_PATHS = 5


def create_successor(env: MigrationEnv, old: Inventory, container: Json) -> str:
    """Return the id of a new container with the same image, settings and files."""
    request = {**container_request(container, old), "Image": image_for(env, container)}
    new_id: str = env.new.post(query("/containers/create", name=name_of(container)), request)["Id"]
    if not container["HostConfig"].get("ReadonlyRootfs"):
        _copy_own_files(env, container, new_id)
    return new_id


def _copy_own_files(env: MigrationEnv, container: Json, new_id: str) -> None:
    source = f"/containers/{container['Id']}"
    changes = env.old.get(f"{source}/changes") or []
    for path in changed_paths(changes, _mount_points(env, container)):
        archive = env.old.stream(query(f"{source}/archive", path=path))
        folder = path.rpartition("/")[0] or "/"
        env.new.upload("PUT", query(f"/containers/{new_id}/archive", path=folder), archive)
    if deleted := deleted_paths(changes):
        shown = ", ".join(deleted[:_SHOWN_PATHS]) + (", …" if deleted[_SHOWN_PATHS:] else "")
        env.progress.say(f"note: files that {name_of(container)} had deleted are back: {shown}")


def _mount_points(env: MigrationEnv, container: Json) -> list[str]:
    """Return the targets of all mounts with links resolved, as in /var/run/docker.sock."""
    targets = [each["Destination"] for each in container.get("Mounts") or []]
    found = []
    for target in (*targets, *(container["HostConfig"].get("Tmpfs") or ())):
        path = ""
        for name in filter(None, target.split("/")):
            path = env.old.link_target(container["Id"], f"{path}/{name}") or f"{path}/{name}"
        found.append(path)
    return found

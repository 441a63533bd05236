"""Validate a service's declared database, and derive backup labels from its recipe."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from manager.orchestrator.core.replicated import get_replicas
from manager.state.queries.mounts import list_mounts
from manager.state.queries.replication import has_postgres_members
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.cluster_errors import InvalidSpec
from skep.api.databases import is_within
from skep.api.labels.row import Label, Labels
from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.backups import (
    BACKUP_AFTER,
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_LOAD,
    BACKUP_QUERY,
    BACKUP_STOP,
)
from skep.api.labels.table.databases import DATABASE, DATABASE_PATH, MEMBER_COUNT
from skep.api.labels.table.services import VOLUME_USE
from skep.api.labels.volume_use import get_volume_use
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.types.data.claims import VolumeUse
from skep.api.types.services import ServiceSpec

# A script is one argument of a shell, which Linux limits to 128 KiB.
_MAX_DUMP_LENGTH: Final = 32_000


def check_database(spec: ServiceSpec) -> None:
    """Reject a declaration that contradicts the service's mounts. Errors: InvalidSpec."""
    if (database := find_database(spec.TaskTemplate, spec.Labels)) is None:
        return
    mounts = [mount for mount in database.list_mounts() if is_within(database.path, mount.Target)]
    if DATABASE_PATH.is_set(spec.Labels) and not mounts:
        raise DATABASE_PATH.error(f"no mount of the service contains {database.path}")
    for mount in mounts:
        if database.recipe.servers and get_volume_use(mount) is VolumeUse.SHARED:
            raise DATABASE.error(
                f"two servers would destroy the files at {mount.Target}: remove the volume's "
                f"label {VOLUME_USE}=shared"
            )
        if not database.recipe.servers and clean_target(mount.Target) == database.path:
            raise DATABASE_PATH.error("name the database's file, inside a mounted folder")
    if len(database.build_dump()) > _MAX_DUMP_LENGTH:
        raise DATABASE.error("the database's volume has too many mounts inside it")


def check_members(spec: ServiceSpec) -> None:
    """Reject a replica count with which PostgreSQL's members cannot serve. Errors: InvalidSpec."""
    if not has_postgres_members(spec):
        return
    is_autoscaled = any(key.startswith(AUTOSCALING.prefix) for key in spec.Labels)
    if is_autoscaled or get_replicas(spec) not in (0, MEMBER_COUNT):
        raise InvalidSpec(
            f"{spec.Name} fails over, so it needs {MEMBER_COUNT} replicas, or 0 to stop it. "
            "For one server, remove `failover` from its file, and use `skep deploy`"
        )


def map_recipe_labels(
    spec: ServiceSpec, database: DeclaredDatabase | None, image_volumes: Collection[str]
) -> dict[str, Labels]:
    """Return the recipe's backup labels by a mount's target, and by "" for the image's volumes."""
    if database is None:
        return {}
    path, targets = database.path, [mount.Target for mount in database.list_mounts()]
    is_mounted = any(is_within(path, mount.Target) for mount in list_mounts(spec.TaskTemplate))
    labels = {BACKUP_QUERY.name: query} if (query := database.build_query()) else {}
    # No load can fill a volume that only the image declares, even inside a volume of the spec.
    if not is_mounted or build_anonymous_volume_name(spec.Name, 1, path) in image_volumes:
        return dict.fromkeys([*targets, ""], labels | {BACKUP_STOP.name: "true"})
    labels[BACKUP_LOAD.name] = database.build_load()  # earlier snapshots may be dumps
    if database.explain_no_dump():
        return dict.fromkeys(targets, labels | {BACKUP_STOP.name: "true"})
    return dict.fromkeys(targets, labels | {BACKUP_DUMP.name: database.build_dump()})


def explain_recipe_stop(database: DeclaredDatabase) -> str:
    """Return the reason for a stop that `map_recipe_labels` has chosen instead of a dump."""
    return database.explain_no_dump() or "its data is in a volume of the image"


def read_command(label: Label[str], labels: Labels, recipe: Labels) -> str:
    """Return a command of `with_recipe_labels`. A recipe's may be longer than a label allows."""
    text = labels.get(label.name, "")
    return text if text == recipe.get(label.name) else label.read(labels)


def with_recipe_labels(own: Labels, recipe: Labels) -> dict[str, str]:
    """Return a volume's own labels, and those of its recipe that do not contradict them."""
    dropped = set[str]()
    if BACKUP_DUMP.is_set(own):  # the recipe's load may not read its format
        dropped |= {BACKUP_LOAD.name, BACKUP_STOP.name}
    if BACKUP_BEFORE.is_set(own) or BACKUP_AFTER.is_set(own):
        dropped.add(BACKUP_STOP.name)
    if BACKUP_STOP.read(own):
        dropped.add(BACKUP_DUMP.name)
    return {**{key: text for key, text in recipe.items() if key not in dropped}, **own}

"""Propose a backup for each volume, and list the data that remains without one."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from skep.api.databases import is_database, is_database_server
from skep.api.labels.backups import select_backup_labels
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.data.claims import VolumeUse
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.values import Section
from skep.client.init.core.proposal import Proposal, ServiceImage, Topic, get_labels

_NIGHTLY: Final = "0 3 * * *"


def propose_backups(
    model: Section, images: Mapping[str, ServiceImage], declared: Collection[str]
) -> Iterator[Proposal]:
    """Yield a proposal for each named volume. `declared`: the services with a recipe."""
    writers: dict[str, list[tuple[str, str]]] = {}
    for name, service in model["services"].items():
        for mount in _list_written_mounts(service):
            if mount["type"] == "volume":
                writers.setdefault(mount.get("source", ""), []).append((name, mount["target"]))
    for name, volume in model.get("volumes", {}).items():
        services = [model["services"][writer] for writer, _ in writers.get(name, ())]
        labels = [volume.get("labels", {}), *map(get_labels, services)]
        is_cache = VOLUME_USE.find(labels[0]) is VolumeUse.CACHE
        if not services or is_cache or any(map(select_backup_labels, labels)):
            continue
        if _is_unusual(volume, services):
            advice = "no backup covers it; see `skep help labels backup`"
            yield Proposal(Topic.BACKUPS, "volumes", name, advice)
            continue
        settings: dict[str, str | bool] = {"schedule": _NIGHTLY}
        databases = [
            key
            for key, path in writers[name]
            if is_database(images[key].reference, path, get_labels(model["services"][key]))
        ]
        if databases and databases[0] in declared:
            detail = f"the recipe of {databases[0]} keeps it consistent"
        elif databases:
            settings["stop"] = True
            detail = f"{databases[0]} stops briefly, so that its files are consistent"
        else:
            detail = "a service that keeps SQLite there needs `database: sqlite`"
        reason = f"a backup at 03:00 UTC; {detail}"
        yield Proposal(Topic.BACKUPS, "volumes", name, reason, {LABEL_BLOCK: {"backup": settings}})


def list_uncovered_data(
    model: Section, images: Mapping[str, ServiceImage], folders: Collection[str]
) -> Iterator[Proposal]:
    """Yield advice for the data outside named volumes. `folders`: the writable bind mounts."""
    for folder in folders:
        advice = "no backup covers it; move its files into a named volume"
        yield Proposal(Topic.BACKUPS, "folders", folder, advice)
    for name, service in model["services"].items():
        mounts, image, labels = _list_written_mounts(service), images[name], get_labels(service)
        paths = [m["target"] for m in mounts if m["type"] == "volume" and not m.get("source")]
        is_server = is_database_server(image.reference, image.config.arguments, labels)
        if is_server and not any(is_database(image.reference, m["target"], labels) for m in mounts):
            paths.append("its database")
        if paths and not select_backup_labels(labels):
            advice = f"no backup covers {', '.join(paths)}; mount a named volume there"
            yield Proposal(Topic.BACKUPS, "services", name, advice)


def _list_written_mounts(service: Section) -> list[Section]:
    return [mount for mount in service.get("volumes", ()) if not mount.get("read_only")]


def _is_unusual(volume: Section, writers: list[Section]) -> bool:
    """Return whether a volume is anything but one local volume that the stack creates."""
    return bool(
        volume.get("external")
        or volume.get("driver_opts")
        or volume.get("driver", "local") != "local"
        or "{{" in volume.get("name", "")
        or any(s.get("deploy", {}).get("mode", "").startswith("global") for s in writers)
    )

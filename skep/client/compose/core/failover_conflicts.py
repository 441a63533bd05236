"""Find the keys of a compose file that keep a service from running with `skep.failover`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Any, Final

from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.databases import (
    DATABASE,
    DATABASE_PATH,
    FAILOVER,
    MEMBER_COUNT,
    DatabaseKind,
)
from skep.api.labels.table.replication import REPLICATION
from skep.api.labels.table.services import SAME_NODE, STATEFUL, VOLUME_USE
from skep.api.mount_targets import is_system_path
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.data.claims import VolumeUse
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import Location
from skep.client.compose.core.values import Section
from skep.postgres_member.core.options import Refusal, check_settings, parse_options

_Error = tuple[Location, str]


_DEFAULT_TARGETS: Final = ("/var/lib/postgresql/data", "/var/lib/postgresql/*/docker")
_THREE_MEMBERS: Final = "it runs three members, one on each of three nodes"
_RESTARTS: Final = "a member must always restart"
# The path of each key, the values that it may have, and the reason.
_FIXED_KEYS: Final[tuple[tuple[str, tuple[object, ...], str], ...]] = (
    ("entrypoint", (), "a member has its own entrypoint"),
    ("network_mode", (), "the members find each other on an overlay network"),
    ("scale", (), _THREE_MEMBERS),
    ("deploy.replicas", (), _THREE_MEMBERS),
    ("deploy.mode", ("replicated",), _THREE_MEMBERS),
    ("deploy.placement.max_replicas_per_node", (1,), _THREE_MEMBERS),
    ("deploy.endpoint_mode", ("vip",), "the service's name must lead only to the primary"),
    ("restart", ("always", "unless-stopped", "on-failure"), _RESTARTS),
    ("deploy.restart_policy.condition", ("any", "on-failure"), _RESTARTS),
    ("deploy.restart_policy.max_attempts", (0,), _RESTARTS),
)
_FIXED_LABELS: Final = (STATEFUL.name, SAME_NODE.name, REPLICATION.prefix, AUTOSCALING.prefix)
_VARIABLE_PREFIXES: Final = ("SKEP_MEMBER_", "SKEP_GROUP_", "PATRONI_")


def get_state_key(service: str) -> str:
    """Return the key of the volume in which a service's members keep etcd's data."""
    return f"{service}-state"


def get_secret_key(service: str) -> str:
    """Return the key of the secret with which a service's members authenticate each other."""
    return f"{service}_replication"


def get_labels(service: Section) -> Section:
    """Return a service's `deploy.labels`."""
    labels: Section = service.get("deploy", {}).get("labels", Section(service.location))
    return labels


def find_data_mount(service: Section) -> Section | None:
    """Return the innermost mount that contains PostgreSQL's data directory."""
    path = DATABASE_PATH.read(get_labels(service)) or service.get("environment", {}).get("PGDATA")
    mounts: list[Section] = [
        mount for mount in service.get("volumes", ()) if _contains_data(mount["target"], path)
    ]
    return max(mounts, key=lambda mount: len(mount["target"]), default=None)


def _contains_data(target: str, path: str | None) -> bool:
    is_parent = PurePosixPath(path or _DEFAULT_TARGETS[0]).is_relative_to(target)
    return is_parent or (not path and any(map(PurePosixPath(target).match, _DEFAULT_TARGETS)))


def iter_conflicts(namespace: Namespace, key: str) -> Iterator[_Error]:
    """Yield the place and the text of each error of a service with failover."""
    service = namespace.model["services"][key]
    labels = get_labels(service)
    location = labels.locate(FAILOVER.name)
    if (kind := DATABASE.find(labels)) is not DatabaseKind.POSTGRES:
        other = f", not {kind}: give that database backups, or use its own replication"
        yield location, f"works only with `database: postgres`{other if kind else ': add it'}"
        return
    try:
        parse_normalized(service.get("image", ""))
    except InvalidReference:
        yield service.locate("image"), "needs an image of PostgreSQL, as `image` or `build`"
    for place, reason in _iter_fixed_settings(service):
        yield place, f"cannot be combined with failover, since {reason}: remove it"
    try:
        check_settings(parse_options(service.get("command", ())))
    except Refusal as error:
        yield service.locate("command"), str(error)
    data = find_data_mount(service)
    if data is None or not _is_named_volume(data) or data.get("read_only"):
        yield (
            data.location if data else location,
            "failover needs PostgreSQL's data directory in a named, writable volume, such as "
            "`pgdata:/var/lib/postgresql/data`; copy any existing data there first",
        )
        return
    yield from _iter_volume_conflicts(namespace, key, data)
    yield from _iter_name_conflicts(namespace, key, data)


def _iter_fixed_settings(service: Section) -> Iterator[_Error]:
    for path, allowed, reason in _FIXED_KEYS:
        *parents, name = path.split(".")
        section: Any = service
        for parent in parents:
            section = section.get(parent, {})
        if section.get(name) not in (None, "", *allowed):
            yield section.locate(name), reason
    labels, variables = get_labels(service), service.get("environment", {})
    for name in (name for name in labels if name.startswith(_FIXED_LABELS)):
        yield labels.locate(name), "it places and probes the members itself"
    for name in (name for name in variables if name.startswith(_VARIABLE_PREFIXES)):
        yield variables.locate(name), "it configures the members itself"
    if any(port.get("mode") == "host" for port in service.get("ports", ())):
        yield service.locate("ports"), "a port with `mode: host` also leads to the standbys"


def _iter_volume_conflicts(namespace: Namespace, key: str, data: Section) -> Iterator[_Error]:
    services = namespace.model["services"]
    name, volume = namespace.find("volumes", data["source"], data.location)
    is_plain = volume.get("driver", "local") == "local" and not volume.get("driver_opts")
    if not is_plain or "{{" in name or _find_use(data, volume):
        yield (
            volume.location,
            "failover gives each member a volume on its node's disk: remove the driver, its "
            f"options, placeholders in the name, and the label {VOLUME_USE}",
        )
    for mount in services[key]["volumes"]:
        if mount is not data and _needs_home(namespace, mount):
            yield (
                mount.location,
                "failover replicates only the data directory: mount this with `:ro`, or as a "
                "volume with `x-skep: {volume: cache}`, of which each node has its own",
            )
    others = (m for other in services if other != key for m in services[other].get("volumes", ()))
    for mount in filter(_is_named_volume, others):
        if namespace.find("volumes", mount["source"], mount.location)[0] == name:
            yield mount.location, f"with failover, only {key} may mount {name}: connect to {key}"


def _iter_name_conflicts(namespace: Namespace, key: str, data: Section) -> Iterator[_Error]:
    slots = range(1, MEMBER_COUNT + 1)
    name, _ = namespace.find("volumes", data["source"], data.location)
    state, secret = get_state_key(key), get_secret_key(key)
    volumes = {f"{name}-{slot}" for slot in slots[1:]}
    volumes |= {f"{namespace.qualify(state)}-{slot}" for slot in slots}
    for kind, own_key, names in (
        ("volumes", state, volumes),
        ("secrets", secret, {namespace.qualify(secret)}),
        ("services", "", {f"{namespace.qualify_service(key)}-{slot}" for slot in slots}),
    ):
        for other, definition in namespace.model.get(kind, {}).items():
            if other == own_key or namespace.find(kind, other, data.location)[0] in names:
                yield definition.location, f"the failover of {key} needs this name: choose another"


def _is_named_volume(mount: Section) -> bool:
    return mount["type"] in ("volume", "") and bool(mount.get("source"))


def _find_use(mount: Section, volume: Section) -> VolumeUse | None:
    own_labels = mount.get("volume", {}).get("labels", {})
    return VOLUME_USE.find({**volume.get("labels", {}), **own_labels})


def _needs_home(namespace: Namespace, mount: Section) -> bool:
    if mount.get("read_only") or mount["type"] in ("tmpfs", "image"):
        return False
    if mount["type"] == "bind":  # older defaults leave a project's files among the bind mounts
        return namespace.report.has_new_defaults and not is_system_path(mount["source"])
    if not _is_named_volume(mount):
        return True
    _, volume = namespace.find("volumes", mount["source"], mount.location)
    storage = classify_storage(volume.get("driver", ""), volume.get("driver_opts", {}))
    is_exempt = _find_use(mount, volume) in (VolumeUse.CACHE, VolumeUse.REMOTE)
    return not is_exempt and storage is not VolumeStorage.SHARED

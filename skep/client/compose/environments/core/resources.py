"""List the *resources* of an environment: all that its stack's name does not make its own.

This file has those with several spellings, such as ports and paths. `settings.py` has all others.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import PurePath
from typing import Final

from skep.api.labels.table.backups import BACKUP_ON_DEPLOY, BACKUP_SCHEDULE
from skep.api.labels.table.http import HTTP_HOST, HTTP_PREVIEW_HOST
from skep.api.labels.table.http_options import HTTP_REDIRECT_HOST
from skep.api.labels.table.networks import INGRESS_HEALTH_PORT
from skep.api.labels.table.services import SHARED_FOLDERS, VOLUME_USE
from skep.api.labels.traefik import traefik_labels
from skep.client.compose.core.binds import BindConverter
from skep.client.compose.core.failover_conflicts import get_labels
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.project_files import looks_like_secret
from skep.client.compose.core.report import Location
from skep.client.compose.core.service_spec import get_attachments
from skep.client.compose.core.values import Section

# These paths of a node hold no application's data.
_SYSTEM_PATH: Final = re.compile(r"/(dev|proc|sys)(/.*)?|.*/(docker|skep)\.sock|/")
_TIME_ZONE_FILES: Final = ("/etc/localtime", "/etc/timezone")
_UNIQUE_TEMPLATE: Final = re.compile(r"{{\s*\.(Service|Task)\.(ID|Name)")
_TRAEFIK_OBJECT: Final = re.compile(r"traefik\.(http|tcp|udp)\.(router|service)s\.([^.]+)\.(.*)")
_TRAEFIK_MATCHER: Final = re.compile(
    r"(?<!!)\b(Host|Path)\w*\(((?:\s*(?:`[^`]*`|\"[^\"]*\")\s*,?)+)\)"
)
_QUOTED: Final = re.compile(r"[`\"]([^`\"]*)[`\"]")


class ResourceKind(Enum):
    """The kinds of resources, which differ in how environments may share them."""

    PORT = auto()
    NAME = auto()
    VOLUME = auto()
    FOLDER = auto()
    SETTING = auto()


@dataclass(frozen=True, slots=True)
class Resource:
    """A use of a resource.

    identity:    equal for uses of one resource. Unlike `noun`, it may hold a secret.
    is_passive:  the use conflicts only with a use that is not passive, as a read-only mount does.
    is_default:  the stack's name gives the resource its name.
    is_guess:    it is written with a variable that is not set here.
    is_new:      release 0.5.0 let environments share it.
    shared_at:   the place that declares that other stacks use the resource too.
    """

    kind: ResourceKind
    identity: Hashable
    noun: str
    location: Location
    is_passive: bool = False
    is_default: bool = False
    is_guess: bool = False
    is_new: bool = False
    shared_at: Location | None = None


DescribeFile = Callable[[str, Location], Resource]
"""Returns the resource of a local file, whose identity is the same through any link."""


def iter_resources(binds: BindConverter, describe_file: DescribeFile) -> Iterator[Resource]:
    """Yield the resources of the converter's model, before its env files and binds are resolved."""
    namespace = binds.namespace
    for key, service in namespace.model["services"].items():
        yield from _iter_ports(service)
        yield from _iter_hosts(service)
        yield from _iter_networks(namespace, service)
        yield from _iter_backups(f"service {key}", get_labels(service))
        for entry in service.get("env_file", ()):
            if "path" in entry:
                yield describe_file(entry["path"], entry.location)
        for mount in service.get("volumes", ()):
            if mount.get("type") == "bind":
                yield from _iter_bind(binds, service, mount, describe_file)
            elif mount.get("source") in namespace.model.get("volumes", ()):
                yield from _iter_volume(namespace, mount)
            elif mount.get("type") == "cluster":
                noun = f"volumes of {mount['source']}"
                yield Resource(ResourceKind.SETTING, noun, noun, mount.location, is_new=True)
    for kind in ("secrets", "configs"):
        for key in namespace.model[kind]:
            yield from _iter_content(namespace, kind, key, describe_file)


def _build(kind: ResourceKind, noun: str, location: Location) -> Resource:
    return Resource(kind, noun.lower(), noun, location)


def _build_named(namespace: Namespace, objects: str, key: str, kind: ResourceKind) -> Resource:
    name, definition = namespace.find(objects, key, namespace.model.location)
    external = definition.locate("external") if definition.get("external") else None
    location = definition.locate("name" if definition.get("name") else "external")
    resource = _build(kind, f"{objects.removesuffix('s')} {name}", location)
    is_default = not (external or definition.get("name")) or "{{.Service." in name.replace(" ", "")
    if "{{" in name and is_default:  # each service expands the template differently
        resource = replace(resource, identity=(namespace.name, name))
    return replace(resource, is_default=is_default, shared_at=external)


def _iter_ports(service: Section) -> Iterator[Resource]:
    for port in service.get("ports", ()):
        if port["published"]:
            noun = f"port {port['published']}/{port.get('protocol') or 'tcp'}"
            # On other nodes or addresses, the same number is another port.
            is_local = port.get("mode") == "host" or port.get("host_ip")
            resource = _build(ResourceKind.PORT, noun, port.location)
            yield replace(resource, shared_at=port.location if is_local else None)
    labels = get_labels(service)
    if number := INGRESS_HEALTH_PORT.read(labels):
        yield _build(
            ResourceKind.PORT, f"port {number}/tcp", labels.locate(INGRESS_HEALTH_PORT.name)
        )


def _iter_hosts(service: Section) -> Iterator[Resource]:
    labels = get_labels(service)
    for label in (HTTP_HOST, HTTP_PREVIEW_HOST, HTTP_REDIRECT_HOST):
        for rule in label.read(labels):
            port = "" if rule.port in (0, 80, 443) else f":{rule.port}"
            yield _build(
                ResourceKind.NAME,
                f"host name {rule.name}{port}{rule.path}",
                labels.locate(label.name),
            )
    for section in (labels, service.get("labels", Section(service.location))):
        for key, text in section.items() if traefik_labels(section) else ():
            if match := _TRAEFIK_OBJECT.fullmatch(key.lower()):
                # Traefik balances over all stacks' tasks whose labels have one service's name.
                nouns = [f"Traefik {match[1]} {match[2]} {match[3]}"]
                nouns += _list_traefik_hosts(text) if match[4] == "rule" else ()
                yield from (_build(ResourceKind.NAME, n, section.locate(key)) for n in nouns)


def _list_traefik_hosts(rule: str) -> list[str]:
    values: dict[str, list[str]] = {"Host": [], "Path": []}
    for matcher, arguments in _TRAEFIK_MATCHER.findall(rule):
        values[matcher] += _QUOTED.findall(arguments)
    path = "|".join(path.rstrip("/") for path in values["Path"])
    return [f"host name {host}{path}" for host in values["Host"] if host not in ("", "*")]


def _iter_networks(namespace: Namespace, service: Section) -> Iterator[Resource]:
    for key, attachment in get_attachments(service).items():
        if key not in namespace.model.get("networks", ()):
            continue
        yield (network := _build_named(namespace, "networks", key, ResourceKind.SETTING))
        aliases = dict.fromkeys(attachment.get("aliases", ()), attachment.locate("aliases"))
        if isinstance(name := service.get("container_name"), str):
            aliases[name] = service.locate("container_name")
        for alias, location in aliases.items():
            resource = _build(ResourceKind.NAME, f"alias {alias} on the {network.noun}", location)
            yield replace(resource, is_default=network.is_default)
        # A service's short name is no resource, since only the main environment shares it.
        hostname = service.get("hostname", "")
        if hostname and not _UNIQUE_TEMPLATE.search(hostname):
            noun = f"task's name {hostname} on the {network.noun}"
            resource = _build(ResourceKind.NAME, noun, service.locate("hostname"))
            yield replace(resource, is_default=network.is_default, is_new=True)


def _iter_backups(owner: str, labels: object) -> Iterator[Resource]:
    """Yield the backups, which go to the swarm's repository whatever their schedule."""
    if not isinstance(labels, Section):
        return
    for label in (BACKUP_SCHEDULE, BACKUP_ON_DEPLOY):
        if label.read({label.name: label.normalize(labels.get(label.name, "off"))}):
            yield _build(ResourceKind.SETTING, f"{label} of {owner}", labels.locate(label.name))


def _iter_volume(namespace: Namespace, mount: Section) -> Iterator[Resource]:
    key = mount["source"]
    definition = namespace.model["volumes"][key]
    labels, options = definition.get("labels", {}), definition.get("driver_opts", {})
    volume = _build_named(namespace, "volumes", key, ResourceKind.VOLUME)
    if VOLUME_USE.name in labels and volume.shared_at is None:
        volume = replace(volume, shared_at=labels.locate(VOLUME_USE.name))
    yield volume
    if options.get("device") and options.get("type") != "tmpfs":
        flags, device = options.get("o", "").split(","), posixpath.normpath(options["device"])
        servers = [flag for flag in flags if flag.startswith("addr=")]
        yield Resource(
            ResourceKind.VOLUME,
            PurePath(device) if "bind" in flags else (device, *servers),
            f"device of volume {key}",
            options.locate("device"),
            shared_at=volume.shared_at,
        )
    yield from _iter_backups(f"volume {key}", labels)
    yield from _iter_backups(f"volume {key}", mount.get("volume", {}).get("labels"))


def _iter_bind(
    binds: BindConverter, service: Section, mount: Section, describe_file: DescribeFile
) -> Iterator[Resource]:
    source, labels = posixpath.normpath(mount["source"]), get_labels(service)
    if source in _TIME_ZONE_FILES:
        return
    is_local, is_system = mount.get("origin") == "project", _SYSTEM_PATH.fullmatch(source)
    is_writable = binds.is_writable(mount) if is_local else not mount.get("read_only")
    if is_system or not (is_local or is_writable):
        noun = f"nodes' path {source}"
        yield Resource(ResourceKind.SETTING, noun, noun, mount.location, is_new=True)
    if is_system:
        return
    is_shared = mount["target"] in SHARED_FOLDERS.read(labels)
    shared_at = labels.locate(SHARED_FOLDERS.name) if is_shared else None
    yield Resource(
        ResourceKind.FOLDER,
        PurePath(source),
        f"folder {source}",
        mount.location,
        is_passive=not is_writable,
        shared_at=shared_at if is_writable else mount.location,
    )
    tree = binds.trees[mount["source"]] if is_local else None
    contents = {name: file.data for name, file in tree.files.items()} if tree else {"": b""}
    for name, data in contents.items():
        is_secret = looks_like_secret(PurePath(PurePath(source).name, name).as_posix(), data)
        file = describe_file(str(PurePath(source, name)), mount.location)
        yield replace(file, is_passive=not is_secret)


def _iter_content(
    namespace: Namespace, kind: str, key: str, describe_file: DescribeFile
) -> Iterator[Resource]:
    """Yield the resources of a secret or config. A sealed file opens only in its own stack."""
    definition, is_secret = namespace.model[kind][key], kind == "secrets"
    if definition.get("external"):
        external = _build_named(namespace, kind, key, ResourceKind.SETTING)
        yield replace(external, is_new=not is_secret)
        return
    yield _build_named(namespace, kind, key, ResourceKind.NAME)
    if path := definition.get("file"):
        is_private = is_secret or looks_like_secret(PurePath(path).name, b"")
        yield replace(describe_file(path, definition.locate("file")), is_passive=not is_private)
    if command := definition.get("command"):
        identity = (command.arguments, command.directory)
        yield Resource(ResourceKind.SETTING, identity, f"command of secret {key}", command.location)
    name, value = definition.get("environment", ("", None))
    if is_secret and value:
        location = definition.locate("environment")
        yield Resource(
            ResourceKind.SETTING, (name, value), f"value of the variable {name}", location
        )

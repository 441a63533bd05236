"""Decide which declarations, health checks, HTTP settings and backups a project lacks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from skep.api.databases import (
    declares_database,
    find_declared_server,
    is_database,
    is_database_server,
)
from skep.api.errors import InvalidArgument
from skep.api.labels.backups import select_backup_labels
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.api.labels.table.http import HTTP_HOST, HTTP_TARGET_PORT
from skep.api.readiness import list_web_ports
from skep.api.recipes.recipe import RECIPES
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.values import Section
from skep.client.init.core.health_checks import BaseImage, choose_database_test, choose_http_test

_GATEWAY_PORTS: Final = (80, 443)
_KINDS_BY_IMAGE: Final = {
    **dict.fromkeys(("postgres", "postgis", "pgvector"), DatabaseKind.POSTGRES),
    "mysql": DatabaseKind.MYSQL,
    "mariadb": DatabaseKind.MARIADB,
    "mongo": DatabaseKind.MONGODB,
    "redis": DatabaseKind.REDIS,
}
_OWN_LAYOUTS: Final = ("bitnami", "linuxserver")
_NIGHTLY: Final = "0 3 * * *"


class Topic(StrEnum):
    """The kinds of proposals, as `--skip` names them."""

    DATABASE = "database"
    HEALTH = "health"
    HTTP = "http"
    BACKUPS = "backups"


@dataclass(frozen=True, slots=True)
class Proposal:
    """New keys for a service or a volume. Without keys, the reason says what to write by hand.

    kind:  the top-level key, `services` or `volumes`.
    """

    topic: Topic
    kind: str
    name: str
    reason: str
    keys: Mapping[str, Any] = field(default_factory=dict)

    @property
    def additions(self) -> dict[str, Any]:
        """The keys, nested as in the file."""
        return {self.kind: {self.name: self.keys}}


def list_proposals(
    model: Section,
    images: Mapping[str, BaseImage],
    domain: str = "",
    is_accepted: Callable[[Proposal], bool] = lambda _: True,
) -> list[Proposal]:
    """Return the proposals for a merged model. Errors: InvalidArgument for an unusable domain.

    images:  the base image of each service.
    domain:  `[SERVICE=]NAME`, a host name for a web server.
    is_accepted:  whether a declaration will be written, so that backups may rely on its recipe.
    """
    services = model["services"]
    ports = {name: _find_web_port(service, images[name]) for name, service in services.items()}
    servers = {
        name: port for name, port in ports.items() if port and _may_use_gateway(services[name])
    }
    owner, host = _choose_host(services, [*servers], domain) if domain else ("", "")
    proposals: list[Proposal] = []
    declared = {name for name, s in services.items() if declares_database(_get_labels(s))}
    for name, service in services.items():
        if declaration := _propose_database(name, service, images[name]):
            proposals.append(declaration)
            declared |= {name} if is_accepted(declaration) else set()
        elif not find_declared_server(_get_labels(service)):
            proposals += _propose_health_check(name, service, images[name])
        proposals += _propose_http(
            name, service, servers.get(name, 0), host if name == owner else ""
        )
    if not domain:
        proposals += _advise_host(services, [*servers])
    return [*proposals, *_propose_backups(model, images, declared)]


def is_extended(model: Section, proposal: Proposal) -> bool:
    """Return whether another service would inherit a proposal's keys through `extends`."""
    prefix = f"{proposal.kind}.{proposal.name}."
    return any(
        location.key.startswith(prefix)
        for name, service in model["services"].items()
        if name != proposal.name
        for location in service.locations.values()
    )


def _get_labels(service: Section) -> Mapping[str, str]:
    labels: Mapping[str, str] = service.get("deploy", {}).get("labels", {})
    return labels


def _get_command(service: Section) -> list[str]:
    return [*service.get("entrypoint", ()), *service.get("command", ())]


def _find_web_port(service: Section, image: BaseImage) -> int:
    """Return the port on which a service probably speaks HTTP, or 0."""
    declared = HTTP_TARGET_PORT.read(_get_labels(service)) or ()
    ports = [p["target"] for p in service.get("ports", ()) if p.get("protocol", "") in ("", "tcp")]
    guessed = list_web_ports(
        image.reference, _get_command(service) or image.command, {*ports}, _get_labels(service)
    )
    return next(iter([*declared, *(port for port in ports if port in guessed)]), 0)


def _may_use_gateway(service: Section) -> bool:
    """Return whether a web server neither is nor has a proxy of its own."""
    labels = (*_get_labels(service), *service.get("labels", ()))
    return not (
        "network_mode" in service
        or any(p.get("mode") == "host" or p["target"] == 443 for p in service.get("ports", ()))
        or any(label.startswith("traefik.") for label in labels)
    )


def _propose_database(name: str, service: Section, image: BaseImage) -> Proposal | None:
    kind = _KINDS_BY_IMAGE.get(image.name)
    if (
        kind is None
        or DATABASE.is_set(_get_labels(service))
        or any(vendor in image.reference for vendor in _OWN_LAYOUTS)
        or service.get("deploy", {}).get("mode", "replicated") != "replicated"
        or not is_database_server(image.reference, _get_command(service) or image.command)
    ):
        return None
    reason = "its kind of database, which enables a health check, consistent backups and one writer"
    if RECIPES[kind].changed_by == "recipe":
        reason += ". It then sets the file's password at each start, so a deploy may ask first"
    return Proposal(
        Topic.DATABASE, "services", name, reason, {LABEL_BLOCK: {"database": kind.value}}
    )


def _propose_health_check(name: str, service: Section, image: BaseImage) -> Iterator[Proposal]:
    if "healthcheck" in service or image.has_health_check:
        return
    command = _get_command(service)
    if is_database_server(image.reference, command, _get_labels(service)):
        test = choose_database_test(image, command)
        reason = "a health check, so that a deploy waits until the database accepts clients"
    elif port := _find_web_port(service, image):
        test = choose_http_test(image, port)
        reason = "a health check of /, so that Skep replaces a task that stops answering"
    else:
        return
    if test:
        check = {"test": test, "interval": "10s", "start_period": "5m"}
        yield Proposal(Topic.HEALTH, "services", name, reason, {"healthcheck": check})
    else:
        advice = "add a `healthcheck`, unless its image has one; Skep knows no command for it"
        yield Proposal(Topic.HEALTH, "services", name, advice)


def _propose_http(name: str, service: Section, port: int, host: str) -> Iterator[Proposal]:
    labels, reasons = _get_labels(service), []
    settings: dict[str, str | int] = {}
    if port and not HTTP_TARGET_PORT.is_set(labels):
        settings["port"] = port
        reasons.append("its HTTP port, so that `skep status` and canaries see failed requests")
    if host and not HTTP_HOST.is_set(labels):
        settings |= {"host": host, "certificate": "acme"}
        reasons.append(f"{host}, with HTTPS from Let's Encrypt, whose terms this accepts")
    if settings:
        keys = {LABEL_BLOCK: {"http": settings}}
        yield Proposal(Topic.HTTP, "services", name, "; ".join(reasons), keys)


def _find_gateway_conflict(services: Mapping[str, Section]) -> str:
    for name, service in services.items():
        for port in service.get("ports", ()):
            if port["published"] in _GATEWAY_PORTS:
                return f"{name} publishes port {port['published']}, which host names need"
    return ""


def _advise_host(services: Mapping[str, Section], servers: list[str]) -> Iterator[Proposal]:
    has_host = any(HTTP_HOST.is_set(_get_labels(service)) for service in services.values())
    if servers and not has_host:
        prefix = f"{servers[0]}=" if servers[1:] else ""
        advice = f"for a host name with HTTPS, run `skep init --domain {prefix}www.example.com`"
        yield Proposal(Topic.HTTP, "services", servers[0], advice)


def _choose_host(
    services: Mapping[str, Section], servers: list[str], domain: str
) -> tuple[str, str]:
    """Return the service and the host name that `--domain` means. Errors: InvalidArgument."""
    name, _, host = domain.rpartition("=")
    if not HTTP_HOST.accepts(host) or "." not in host or {*host} & {*"*$:"} or host[-1].isdigit():
        raise InvalidArgument("--domain needs a host name, such as www.example.com")
    if not servers:
        raise InvalidArgument(
            "--domain needs a web server without a proxy of its own: name its port, as in "
            f"`{LABEL_BLOCK}: {{http: {{port: 8000}}}}`"
        )
    name = name or ("" if servers[1:] else servers[0])
    if name not in servers:
        raise InvalidArgument(f"write --domain SERVICE={host}, with one of: {', '.join(servers)}")
    if conflict := _find_gateway_conflict(services):
        raise InvalidArgument(f"{conflict}: publish another port, such as 8080")
    if (present := _get_labels(services[name]).get(HTTP_HOST.name, host)) != host:
        raise InvalidArgument(f"{name} already has the host name {present}: change it in the file")
    return name, host


def _propose_backups(
    model: Section, images: Mapping[str, BaseImage], declared: Collection[str]
) -> Iterator[Proposal]:
    writers: dict[str, list[tuple[str, str]]] = {}
    for name, service in model["services"].items():
        for mount in service.get("volumes", ()):
            if mount["type"] == "volume" and not mount.get("read_only"):
                writers.setdefault(mount.get("source", ""), []).append((name, mount["target"]))
    for name, volume in model.get("volumes", {}).items():
        services = [model["services"][writer] for writer, _ in writers.get(name, ())]
        labels = [volume.get("labels", {}), *map(_get_labels, services)]
        if not services or any(map(select_backup_labels, labels)):
            continue
        if _is_unusual(volume, services):
            advice = "it has no backups; see `skep help labels backup`"
            yield Proposal(Topic.BACKUPS, "volumes", name, advice)
            continue
        settings: dict[str, str | bool] = {"schedule": _NIGHTLY}
        databases = [
            key
            for key, path in writers[name]
            if is_database(images[key].reference, path, _get_labels(model["services"][key]))
        ]
        if databases and databases[0] in declared:
            detail = f"the recipe of {databases[0]} keeps it consistent"
        elif databases:
            settings["stop"] = True
            detail = f"{databases[0]} stops briefly, so that its files are consistent"
        else:
            detail = "if it holds SQLite, give its service `database: sqlite`"
        reason = f"a backup at 03:00 UTC; {detail}"
        yield Proposal(Topic.BACKUPS, "volumes", name, reason, {LABEL_BLOCK: {"backup": settings}})


def _is_unusual(volume: Section, writers: list[Section]) -> bool:
    """Return whether a volume is anything but one local volume that the stack creates."""
    return bool(
        volume.get("external")
        or volume.get("driver_opts")
        or volume.get("driver", "local") != "local"
        or "{{" in volume.get("name", "")
        or any(s.get("deploy", {}).get("mode", "").startswith("global") for s in writers)
    )

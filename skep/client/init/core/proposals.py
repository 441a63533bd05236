"""Decide which declarations, host names and backups a project lacks.

A proposal has keys only if they are known to fit. A guess is at most advice.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

from skep.api.databases import declares_database, find_declared_server, is_database_server
from skep.api.errors import InvalidArgument
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.api.labels.table.http import HTTP_HOST, HTTP_TARGET_PORT
from skep.api.readiness import list_web_ports
from skep.api.recipes.recipe import RECIPES
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.values import Section
from skep.client.init.core.backups import list_uncovered_data, propose_backups
from skep.client.init.core.proposal import Proposal, ServiceImage, Topic, get_labels

_GATEWAY_PORTS: Final = (80, 443)
# The owner on Docker Hub, and the kind, of each image that is known to fit a recipe.
_DATABASE_IMAGES: Final = {
    "postgres": ("library", DatabaseKind.POSTGRES),
    "postgis": ("postgis", DatabaseKind.POSTGRES),
    "pgvector": ("pgvector", DatabaseKind.POSTGRES),
    "mysql": ("library", DatabaseKind.MYSQL),
    "mariadb": ("library", DatabaseKind.MARIADB),
    "mongo": ("library", DatabaseKind.MONGODB),
    "redis": ("library", DatabaseKind.REDIS),
}


def list_proposals(
    model: Section,
    images: Mapping[str, ServiceImage],
    folders: Collection[str],
    domain: str,
    is_accepted: Callable[[Proposal], bool],
) -> list[Proposal]:
    """Return the proposals for a merged model. Errors: InvalidArgument for an unusable domain.

    folders:  the sources of the bind mounts that tasks may write to.
    domain:  `[SERVICE=]NAME`, a host name for a web server; may be empty.
    is_accepted:  whether a declaration will be written, so that backups may rely on its recipe.
    """
    services = model["services"]
    ports = {name: _find_web_port(service, images[name]) for name, service in services.items()}
    servers = [name for name, port in ports.items() if port and _may_use_gateway(services[name])]
    proposals: list[Proposal] = []
    declared = {name for name, s in services.items() if declares_database(get_labels(s))}
    for name, service in services.items():
        if declaration := _propose_database(name, service, images[name]):
            proposals.append(declaration)
            declared |= {name} if is_accepted(declaration) else set()
        elif ports[name]:
            proposals += _advise_health_path(name, service, images[name])
    if domain:
        name, host = _choose_host(services, servers, domain)
        proposals += _propose_host(name, services[name], ports[name], host)
    else:
        proposals += _advise_host(services, servers)
    proposals += propose_backups(model, images, declared)
    return [*proposals, *list_uncovered_data(model, images, folders)]


def is_extended(model: Section, proposal: Proposal) -> bool:
    """Return whether another service would inherit a proposal's keys through `extends`."""
    prefix = f"{proposal.kind}.{proposal.name}."
    return any(
        location.key.startswith(prefix)
        for name, service in model["services"].items()
        if name != proposal.name
        for location in service.locations.values()
    )


def _find_web_port(service: Section, image: ServiceImage) -> int:
    """Return the port on which a service probably speaks HTTP, or 0."""
    declared = HTTP_TARGET_PORT.read(get_labels(service)) or ()
    ports = [p["target"] for p in service.get("ports", ()) if p.get("protocol", "") in ("", "tcp")]
    guessed = list_web_ports(image.reference, image.config.arguments, {*ports}, get_labels(service))
    return next(iter([*declared, *(port for port in ports if port in guessed)]), 0)


def _may_use_gateway(service: Section) -> bool:
    """Return whether a web server neither is nor has a proxy of its own."""
    labels = (*get_labels(service), *service.get("labels", ()))
    return not (
        "network_mode" in service
        or any(p.get("mode") == "host" or p["target"] == 443 for p in service.get("ports", ()))
        or any(label.startswith("traefik.") for label in labels)
    )


def _propose_database(name: str, service: Section, image: ServiceImage) -> Proposal | None:
    folder, _, last = image.reference.partition("@")[0].rpartition("/")
    owner, kind = _DATABASE_IMAGES.get(last.partition(":")[0], ("", None))
    if (
        kind is None
        or DATABASE.is_set(get_labels(service))
        or service.get("deploy", {}).get("mode", "replicated") != "replicated"
        or not is_database_server(image.reference, image.config.arguments)
    ):
        return None
    # A mirror of Docker Hub keeps the owner's name.
    if (folder.removeprefix("docker.io") or "library").rpartition("/")[2] != owner:
        advice = (
            "its image cannot be read yet; if it is built on the official one, add "
            f"`{LABEL_BLOCK}: {{database: {kind}}}`"
        )
        return Proposal(Topic.DATABASE, "services", name, advice)
    reason = "its kind of database, which enables a health check, consistent backups and one writer"
    if RECIPES[kind].changed_by == "recipe":
        reason += ". It then sets the file's password at each start, so a deploy may ask first"
    return Proposal(
        Topic.DATABASE, "services", name, reason, {LABEL_BLOCK: {"database": kind.value}}
    )


def _advise_health_path(name: str, service: Section, image: ServiceImage) -> Iterator[Proposal]:
    if image.config.health_check is None and not find_declared_server(get_labels(service)):
        advice = (
            "unless its image, which cannot be read yet, has a health check, name a path that "
            f"answers: `{LABEL_BLOCK}: {{health: /healthz}}`"
        )
        yield Proposal(Topic.HEALTH, "services", name, advice)


def _propose_host(name: str, service: Section, port: int, host: str) -> Iterator[Proposal]:
    if HTTP_HOST.is_set(labels := get_labels(service)):
        return
    settings: dict[str, str | int] = {"host": host, "certificate": "acme"}
    reason = f"{host}, with HTTPS from Let's Encrypt, whose terms this accepts"
    if not HTTP_TARGET_PORT.is_set(labels):
        settings = {"port": port, **settings}
        reason += (
            f". All requests to port {port} then pass the gateway, so a proxy in front of it needs "
            "`http.trusted-proxies`"
        )
    yield Proposal(Topic.HTTP, "services", name, reason, {LABEL_BLOCK: {"http": settings}})


def _find_gateway_conflict(services: Mapping[str, Section]) -> str:
    for name, service in services.items():
        for port in service.get("ports", ()):
            if port["published"] in _GATEWAY_PORTS:
                return f"{name} publishes port {port['published']}, which host names need"
    return ""


def _advise_host(services: Mapping[str, Section], servers: list[str]) -> Iterator[Proposal]:
    has_host = any(HTTP_HOST.is_set(get_labels(service)) for service in services.values())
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
    if (present := get_labels(services[name]).get(HTTP_HOST.name, host)) != host:
        raise InvalidArgument(f"{name} already has the host name {present}: change it in the file")
    return name, host

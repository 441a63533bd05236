"""Find the addresses that stop answering: published ports, host names, and names of services."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from manager.allocator.core.vips import get_network_attachments
from manager.orchestrator.claims.core.hazards import serves_database
from manager.orchestrator.core.dependencies import parse_dependencies
from manager.reporting.finding import join_names
from manager.secrets.core.variables import join_variable_names
from manager.stacks.checks.comparison import Comparison, Operation
from manager.stacks.core.members import Specs, is_scaled_to_zero, is_server, with_network_names
from manager.stacks.core.remarks import Remark, build_downtime_hazard
from manager.state.core.transaction import Transaction
from manager.state.queries.variables import read_content, read_variables
from skep.api.labels.certificate import list_host_names
from skep.api.labels.secret_variables import list_sources
from skep.api.types.networking.gateway import HTTP_PORT, HTTPS_PORT
from skep.api.types.services import ServiceSpec

_HostsByNetwork = dict[str, dict[str, str]]
"""For each network, the service to which each host name resolves."""

_NAME: Final = r"([\w.-]{1,253})"
# `//db/`, `user@db`, `DB_HOST=db`, `-h db` and `db:5432`; but not `//db:password@` or `USER=db`.
_HOST_PATTERNS: Final = (
    re.compile(rf"(?://|@){_NAME}(?![^\s/@,]{{0,500}}@)"),
    re.compile(rf"(?:host(?:name)?|server|addr(?:ess)?|endpoint|\s-h)[\"':= ]{{1,4}}{_NAME}"),
    re.compile(rf"(?<![\w./-]){_NAME}:\d{{2,5}}(?![\w.@-])"),
)
_MAX_SEARCHED_LENGTH: Final = 32 << 10


def list_public_addresses(spec: ServiceSpec) -> set[str]:
    """Describe a service's host names, and the published ports whose numbers it has chosen."""
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec else ()
    return {
        *(_describe_port(p.PublishedPort, p.Protocol) for p in ports if p.PublishedPort),
        *(f"the host name {name}" for name in list_host_names(spec.Labels)),
    }


def check_public_addresses(comparison: Comparison) -> Iterator[Remark]:
    """Name the lost ports and host names. A rollback's target has run without them before."""
    hazards = _iter_public_hazards(comparison.before, comparison.after)
    return hazards if comparison.operation is Operation.DEPLOY else map(Remark.as_advice, hazards)


def _iter_public_hazards(before: Specs, after: Specs) -> Iterator[Remark]:
    """Yield a blocking hazard for each service with a port or host name that the stack loses."""
    servers = [*filter(is_server, after.values())]
    kept = {address for spec in servers for address in list_public_addresses(spec)}
    if any(list_host_names(spec.Labels) for spec in servers):  # the gateway serves these ports
        kept |= {_describe_port(port, "tcp") for port in (HTTP_PORT, HTTPS_PORT)}
    for old in filter(is_server, before.values()):
        if lost := sorted(list_public_addresses(old) - kept):
            cause = _explain_stop(after.get(old.Name)) or "its addresses change"
            yield build_downtime_hazard(
                old.Name,
                f"{cause}, so clients no longer reach it at {join_names(lost)}",
                "keep the old address until no client uses it",
            ).as_blocking(cause, *lost)


def check_host_names(comparison: Comparison) -> Iterator[Remark]:
    """Yield a blocking hazard for each service that its clients still name, but no longer reach."""
    tx, before, after = comparison.tx, comparison.before, comparison.after
    renamed, lost = comparison.successors, _find_lost_hosts(before, after, ())
    if lost:  # a service of another stack may have taken the name
        others = (s.spec for s in tx.services if not s.is_removed and s.spec.Name not in before)
        lost = _find_lost_hosts(before, after, [with_network_names(tx, spec) for spec in others])
    named = {client: _find_named_hosts(tx, after[client]) for client in lost}
    for server in sorted({server for hosts in lost.values() for server in hosts.values()}):
        used = {c: {h for h in named[c] if hosts.get(h) == server} for c, hosts in lost.items()}
        clients = sorted(client for client, hosts in used.items() if hosts)
        cause = "it is renamed" if server in renamed else _explain_stop(after.get(server))
        if clients:
            first, *more = clients
            host = min(used[first])
            effect = f"{named[first][host]} of {first} still names the host {host}"
            effect += f"; see also {join_names(more)}" if more else ""
        elif (server in after or server in renamed) and _is_stranded(server, before, after, lost):
            effect = "no service is updated with a new host name for this database"
        else:
            continue
        yield build_downtime_hazard(
            server,
            f"{cause or 'its clients lose its network or its alias'}, but {effect}",
            "keep the service running under that name on a common network, or change its clients",
        ).as_blocking(cause, *clients)


def _explain_stop(new: ServiceSpec | None) -> str:
    if new is None:
        return "it is removed"
    return "it is scaled to 0 replicas" if is_scaled_to_zero(new) else ""


def _describe_port(number: int, protocol: str) -> str:
    return f"the published port {number}" + ("" if protocol in ("", "tcp") else f"/{protocol}")


def _is_client(spec: ServiceSpec) -> bool:
    # A database may have the stack's env file, without using the hosts in it.
    return not is_scaled_to_zero(spec) and not serves_database(spec)


def _find_lost_hosts(
    before: Specs, after: Specs, others: Iterable[ServiceSpec]
) -> dict[str, dict[str, str]]:
    """Return, for each client, the host names that no longer resolve, with their old services."""
    old_index, new_index = _index_hosts(before.values()), _index_hosts([*after.values(), *others])
    lost = {}
    for name, new in after.items():
        old_hosts = _resolve(old_index, before.get(name, new))
        missing = old_hosts.keys() - _resolve(new_index, new).keys()
        hosts = {host: old_hosts[host] for host in missing if old_hosts[host] != name}
        if hosts and _is_client(new):
            lost[name] = hosts
    return lost


def _index_hosts(specs: Iterable[ServiceSpec]) -> _HostsByNetwork:
    index: _HostsByNetwork = {}
    for spec in filter(is_server, specs):
        for attachment in get_network_attachments(spec):
            names = map(str.lower, [spec.Name, *attachment.Aliases])
            index.setdefault(attachment.Target, {}).update(dict.fromkeys(names, spec.Name))
    return index


def _resolve(index: _HostsByNetwork, client: ServiceSpec) -> dict[str, str]:
    hosts: dict[str, str] = {}
    for attachment in get_network_attachments(client):
        hosts |= index.get(attachment.Target, {})
    return hosts


def _find_named_hosts(tx: Transaction, spec: ServiceSpec) -> dict[str, str]:
    """Return the hosts that a service names, each with the first setting that names it."""
    container = spec.TaskTemplate.ContainerSpec
    variables = read_variables(tx, spec).items()
    settings = [
        *((f"a variable ({join_variable_names([n])})", f"{n}={value}") for n, value in variables),
        ("the command", " ".join([*container.Command, *container.Args]) if container else ""),
        *((f"the file {s.path}", read_content(tx, s)) for s in list_sources(spec.TaskTemplate)),
    ]
    hosts: dict[str, str] = {}
    remaining = _MAX_SEARCHED_LENGTH
    for setting, text in sorted(settings, key=lambda pair: len(pair[1])):
        lines = text[: max(remaining, 0)].lower().splitlines()
        remaining -= len(text)
        code = "\n".join(line for line in lines if not line.lstrip().startswith("#"))
        for host in (host for pattern in _HOST_PATTERNS for host in pattern.findall(code)):
            hosts.setdefault(host.removeprefix("tasks."), setting)
    return {item.name.lower(): "`depends_on`" for item in parse_dependencies(spec)} | hosts


def _is_stranded(
    server: str, before: Specs, after: Specs, lost: Mapping[str, Mapping[str, str]]
) -> bool:
    """Return whether a database loses all clients, whose unchanged images may hold its name."""
    index = _index_hosts([before[server]])
    return serves_database(before[server]) and all(
        name in before
        and hosts.keys() <= lost.get(name, {}).keys()
        and new.TaskTemplate.ContainerSpec == before[name].TaskTemplate.ContainerSpec
        for name, new in after.items()
        if is_server(new) and _is_client(new) and (hosts := _resolve(index, before.get(name, new)))
    )

"""Write a login's worker contexts, which use its certificate to reach other nodes."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from skep.api.errors import Conflict, SkepError
from skep.api.types.auth.api_port import (
    DEFAULT_API_PORT,
    STATUS_PATH,
    ApiPortState,
    ApiPortStatus,
    NodeApiPort,
    normalize_server_name,
)
from skep.client.command import UsageError
from skep.client.connection.api_client import ApiClient
from skep.client.connection.resolve import read_context_endpoint
from skep.client.connection.token import WORKER_CA_HEADER
from skep.client.core.endpoint import Endpoint, parse_endpoint
from skep.client.login.contexts import LoginContext
from skep.client.output.terminal import print_lines, print_warning

_PROBE_TIMEOUT_S: Final = 10.0
_MAX_LISTED_WORKERS: Final = 5
_NO_PORTS: Final = ApiPortStatus(IsEnabled=False, Port=DEFAULT_API_PORT)


def parse_tls_address(address: str) -> Endpoint:
    """Parse HOST[:PORT]. Errors: InvalidArgument, UsageError."""
    address = address.removeprefix("https://").rstrip("/")
    endpoint = parse_endpoint(address, default_port=DEFAULT_API_PORT)
    if endpoint.scheme != "tcp":
        raise UsageError("a login needs a TLS port: over a socket or ssh, you are your Unix user")
    return endpoint


def derive_context_name(host: str) -> str:
    """Return the context name for a host name or an address."""
    return re.sub(r"[^a-zA-Z0-9.-]+", "-", host).strip("-")


def name_workers(
    config_dir: Path, login: LoginContext, workers: Sequence[str], *, may_replace: bool
) -> dict[str, str]:
    """Map a context name to each value of --worker. Errors: Conflict if a name is taken."""
    named = {f"{login.name}-{derive_context_name(parse_tls_address(w).host)}": w for w in workers}
    for name in named.keys() - login.list_workers().keys():
        if LoginContext(config_dir, name).exists() and not may_replace:
            raise Conflict(f'the context "{name}" exists: replace it with --force')
    return named


def write_workers(config_dir: Path, login: LoginContext, new: Mapping[str, str]) -> None:
    """Write the new worker contexts, and renew the others. Without any, offer the workers."""
    status = _fetch_status(config_dir, login)
    hosts = login.list_workers() | {name: _resolve(status, text) for name, text in new.items()}
    for name, host in hosts.items():
        _write(config_dir, login, status, name, host)
        _announce(name, host)
        if name in new and (error := _probe(config_dir, name)):
            print_warning(f'the context "{name}" does not work now: {error}{_advise(status, host)}')
    if not hosts:
        _offer_workers(config_dir, login, status)


def _fetch_status(config_dir: Path, login: LoginContext) -> ApiPortStatus:
    try:
        api = ApiClient(read_context_endpoint(config_dir, login.name))
        return api.get(STATUS_PATH, ApiPortStatus, timeout_s=_PROBE_TIMEOUT_S)
    except SkepError:  # an older cluster, or a user without grants
        return _NO_PORTS


def _resolve(status: ApiPortStatus, text: str) -> str:
    """Return the address of the node with this name or id, or else the text as an address."""
    nodes = [n for n in status.Nodes if n.Names and text.lower() in (n.ID, n.Hostname.lower())]
    if len(nodes) > 1:  # the certificate of only one has the name
        nodes = [node for node in nodes if normalize_server_name(text) in node.Names]
    if nodes:
        name = next((n for n in nodes[0].Names if n not in status.Names), nodes[0].Names[0])
        return str(Endpoint("tcp", name, status.Port))
    endpoint = parse_tls_address(text)
    if endpoint.host == text and _find_node(status, text):
        return str(Endpoint("tcp", text, status.Port))
    return str(endpoint)


def _find_node(status: ApiPortStatus, host: str) -> NodeApiPort | None:
    return next((node for node in status.Nodes if normalize_server_name(host) in node.Names), None)


def _write(
    config_dir: Path, login: LoginContext, status: ApiPortStatus, name: str, host: str
) -> None:
    context = LoginContext(config_dir, name)
    ca, previous_ca = login.read_ca(), context.read_ca() or b""
    was_managed = previous_ca.startswith(WORKER_CA_HEADER)
    if _find_node(status, parse_tls_address(host).host) or (was_managed and status.WorkerCA):
        # With the managers' CA, the context outlasts a promotion.
        ca = WORKER_CA_HEADER + (status.WorkerCA + status.ManagerCA).encode()
    elif was_managed:
        ca = previous_ca
    context.write_worker(login, host, ca)


def _probe(config_dir: Path, name: str) -> str:
    """Return why a context does not work; "" if it does."""
    try:
        api = ApiClient(read_context_endpoint(config_dir, name))
        api.call("GET", "/version", timeout_s=_PROBE_TIMEOUT_S)
    except SkepError as error:
        return error.message
    return ""


def _announce(name: str, host: str) -> None:
    print_lines([f"For containers and builds on {host}: docker --context {name}"])


def _advise(status: ApiPortStatus, host: str) -> str:
    name = parse_tls_address(host).host
    if not status.IsEnabled or _find_node(status, name):
        return ""
    if any(n.Hostname == name and n.State is ApiPortState.OWN_SETTINGS for n in status.Nodes):
        return "\nThat node has its own certificate: give its address, and log in with --tlscacert."
    if not status.HasWorkers:
        return "\nAn administrator opens the workers' ports with `skep cluster tls --workers`."
    return "\n`skep cluster tls --status` lists the workers that you may use."


def _offer_workers(config_dir: Path, login: LoginContext, status: ApiPortStatus) -> None:
    """Write a context for the only worker, if this machine reaches it; or else list the workers."""
    workers = [n for n in status.Nodes if not n.IsManager and n.State is ApiPortState.SERVING]
    if len(workers) == 1 and normalize_server_name(workers[0].Hostname):
        name = f"{login.name}-{derive_context_name(workers[0].Hostname.lower())}"
        context, host = LoginContext(config_dir, name), _resolve(status, workers[0].ID)
        if not context.exists():
            _write(config_dir, login, status, name, host)
            if not _probe(config_dir, name):
                _announce(name, host)
                return
            context.remove()
    if workers:
        names = ", ".join(worker.Hostname for worker in workers[:_MAX_LISTED_WORKERS])
        more = ", ..." if len(workers) > _MAX_LISTED_WORKERS else ""
        command = f"skep login --context {login.name} --worker NODE"
        print_lines([f"For containers and builds on a worker ({names}{more}): {command}"])

"""Describe the nodes' TLS ports, and how to log in at them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from skep.api.types.auth.api_port import DEFAULT_API_PORT, ApiPortState, ApiPortStatus, NodeApiPort
from skep.client.core.endpoint import Endpoint
from skep.client.output.tables import format_table

_HEADINGS: Final = ("NODE", "ROLE", "STATE", "ADDRESS")


def format_nodes(status: ApiPortStatus) -> list[str]:
    """Return a table of the nodes that serve the port, or should."""
    rows = [
        (
            node.Hostname,
            "manager" if node.IsManager else "worker",
            node.State.value,
            get_endpoint(status, node).authority if node.Names else "-",
        )
        for node in status.Nodes
    ]
    return list(format_table([_HEADINGS, *rows])) if rows else []


def list_notes(status: ApiPortStatus) -> list[str]:
    """Return the nodes' messages, other than those of `settings.list_failures`."""
    nodes = (node for node in status.Nodes if node.State is not ApiPortState.FAILED)
    return [f"{node.Hostname}: {node.Message}" for node in nodes if node.Message]


def get_endpoint(status: ApiPortStatus, node: NodeApiPort) -> Endpoint:
    """Return the address of a node that serves, by a name that no other node has if possible."""
    name = next((name for name in node.Names if name not in status.Names), node.Names[0])
    return Endpoint("tcp", name, status.Port)


def find_login_endpoint(status: ApiPortStatus) -> Endpoint | None:
    """Return the address at which users should log in; None if no manager serves."""
    manager = next((node for node in status.Nodes if node.IsManager and node.Names), None)
    if manager is None:
        return None
    return Endpoint("tcp", (status.Names or manager.Names)[0], status.Port)


def describe_login(status: ApiPortStatus, *, has_token: bool = False) -> Iterator[str]:
    """Yield the commands that lead to a login. `has_token` omits those that create a token."""
    if (endpoint := find_login_endpoint(status)) is None:
        return
    address = endpoint.authority.removesuffix(f":{DEFAULT_API_PORT}")
    if not status.HasPolicy:
        yield "The port admits nobody yet. To create the first administrator and a token:"
        yield "  skep cluster tls --admin NAME"
    elif not has_token:
        yield "To create a token for a user:"
        yield "  skep token create --user NAME --one-time"
    yield "To log in from another machine:"
    yield f"  skep login {address} --ca-fingerprint {status.Fingerprint}"
    if status.HasDashboard:
        yield f"The dashboard is at https://{endpoint.authority}/dashboard/. The CA for browsers:"
        yield "  skep cluster tls-ca > ca.pem"

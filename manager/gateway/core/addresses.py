"""List the URLs at which a browser reaches a service."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.gateway.core.certificates import select_certificate
from manager.state.core.query import View
from manager.state.objects.service import Service
from skep.api.labels.http import http_settings


def list_addresses(view: View, service: Service, node_ids: Iterable[str]) -> list[str]:
    """Return the URLs of a service's host names, and then those of its published HTTP ports.

    node_ids: the nodes of its running tasks.
    """
    if (settings := http_settings(service.spec.Labels)) is None:
        return []
    # Another scope's service may share the host name, and decide on its certificate.
    addresses = [
        f"{'https' if select_certificate(view.unfiltered, rule.name) else 'http'}://"
        f"{rule.name}{rule.path}"
        for rule in settings.hosts
        if not rule.is_preview and not rule.redirect_to
    ]
    ports = [
        port.PublishedPort
        for port in service.endpoint.Ports
        if port.TargetPort in settings.ports and port.PublishedPort and port.Protocol in ("", "tcp")
    ]
    # Unlike other nodes, the node of a running task answers with any publish mode and policy.
    host = next(_iter_node_hosts(view, node_ids), "") if ports else ""
    return addresses + [f"http://{host}:{port}" for port in ports if host]


def _iter_node_hosts(view: View, node_ids: Iterable[str]) -> Iterator[str]:
    for node in map(view.nodes.get, node_ids):
        if node is not None and (address := node.status.Addr):
            yield f"[{address}]" if ":" in address else address

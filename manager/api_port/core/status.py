"""Compare the nodes' reports about their TLS ports with the leader's orders."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.api_port import build_order, is_manager
from manager.state.queries.node_status import is_up
from manager.state.queries.scopes import get_access_policy
from manager.state.refs import get_cluster
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.labels.table.api_port import TLS, TLS_DASHBOARD, TLS_NAMES, TLS_PORT, TLS_WORKERS
from skep.api.types.auth.api_port import (
    ApiPortOrder,
    ApiPortReport,
    ApiPortState,
    ApiPortStatus,
    NodeApiPort,
)
from skep.api.types.nodes import NodeState, has_engine
from skep.api.wire_version import supported_version

_MIN_NODE_VERSION: Final = 3


def build_status(
    view: View, reports: Mapping[str, ApiPortReport], rights: Rights | Unrestricted
) -> ApiPortStatus:
    """Return the settings, and the ports of the managers and of the workers that a user may use."""
    cluster = get_cluster(view.clusters)
    labels, authorities = cluster.spec.Labels, cluster.api_authorities
    ports = (
        describe_port(node, build_order(cluster, node), reports.get(node.id))
        for node in _list_usable_nodes(view, rights)
    )
    return ApiPortStatus(
        IsEnabled=TLS.read(labels),
        Port=TLS_PORT.read(labels),
        Names=list(TLS_NAMES.read(labels)),
        HasWorkers=TLS_WORKERS.read(labels),
        HasDashboard=TLS_DASHBOARD.read(labels),
        HasPolicy=get_access_policy(view) is not None,
        ManagerCA=authorities.managers.certificate if authorities else "",
        WorkerCA=authorities.workers.certificate if authorities else "",
        Fingerprint=authorities.fingerprint if authorities else "",
        Nodes=sorted(filter(None, ports), key=lambda port: (not port.IsManager, port.Hostname)),
        Warnings=list(_list_port_conflicts(view, TLS_PORT.read(labels)))
        if TLS.read(labels)
        else [],
    )


def describe_port(
    node: Node, order: ApiPortOrder | None, report: ApiPortReport | None
) -> NodeApiPort | None:
    """Return the state of a node's port; None if it is closed, and should be."""
    names: tuple[str, ...] = ()
    if order is None:
        if report is None:
            return None
        state, message = ApiPortState.CLOSING, ""
    elif report is not None and report.order == order and node.status.State == NodeState.READY:
        state, message, names = report.state, report.message, report.names
    else:
        state, message = _explain_missing_report(node)
    return NodeApiPort(
        ID=node.id,
        Hostname=node.display_name,
        IsManager=is_manager(node),
        State=state,
        Names=list(names),
        Message=message,
    )


def _explain_missing_report(node: Node) -> tuple[ApiPortState, str]:
    if not is_up(node):
        return ApiPortState.DOWN, "it is down, and applies the setting when it returns"
    if not node.description.Engine.EngineVersion:  # it is joining
        return ApiPortState.PENDING, ""
    if not has_engine(node.description):
        return ApiPortState.OWN_SETTINGS, "a standalone manager uses only its --host and --tlscert"
    if supported_version(node.description) < _MIN_NODE_VERSION:
        return ApiPortState.OUTDATED, "its release of Skep cannot open the port: upgrade it"
    return ApiPortState.PENDING, ""


def _list_usable_nodes(view: View, rights: Rights | Unrestricted) -> Iterator[Node]:
    policy = get_access_policy(view)
    if rights is UNRESTRICTED or policy is None or rights.allows("list", "container", ""):
        return iter(view.nodes.scan())
    scopes = [s for s in policy.Scopes if rights.allows("list", "container", s.first_stack)]
    return (
        node
        for node in view.nodes.scan()
        if is_manager(node) or any(may_run_on(scope, node) for scope in scopes)
    )


def _list_port_conflicts(view: View, port: int) -> Iterator[str]:
    for service in view.services.scan():
        if any(p.PublishedPort == port and p.Protocol == "tcp" for p in service.endpoint.Ports):
            yield (
                f"the service {service.spec.Name} publishes port {port}, and gets the connections "
                "from other machines: choose another port with `skep cluster tls --port`"
            )

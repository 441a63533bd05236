"""List nodes as compact summary rows, with search and pagination."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from manager.monitoring.summaries.batching import render_page, select_by_name
from manager.raft.core.managers import RaftMember
from manager.reporting.search import SummaryQuery
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.objects.node import Node
from manager.state.queries.node_status import is_disconnected, is_up
from manager.state.queries.task_state import counts_as_running
from manager.state.refs import resolve
from skep.api.types.monitoring.summaries import NodeSelection, NodeSummary, SummaryPage
from skep.api.types.nodes import NodeAvailability


async def summarize_nodes(
    env: ClusterEnv, query: SummaryQuery, state: NodeSelection = NodeSelection.ALL
) -> SummaryPage[NodeSummary]:
    """Return a page of nodes, managers first. Errors: NoSuchNode, AmbiguousRef."""
    statuses = {m.node_id: _describe_member(m) for m in await env.members.list_from_leader()}
    view = env.store.view()

    def matches(node: Node) -> bool:
        is_selected = state is NodeSelection.ALL or _has_problem(node, statuses)
        return is_selected and query.matches(node.display_name, node.status.Addr)

    candidates = [resolve(NODES, view.nodes, query.ref)] if query.ref else view.nodes
    nodes = await select_by_name(candidates, matches, lambda node: node.display_name)
    nodes.sort(key=lambda node: node.id not in statuses)
    return await render_page(query.select_page(nodes), len(nodes), partial(_render, view, statuses))


def _describe_member(member: RaftMember) -> str:
    if member.is_leader:
        return "leader"
    return {True: "reachable", False: "unreachable", None: "unknown"}[member.is_reachable]


def _has_problem(node: Node, statuses: Mapping[str, str]) -> bool:
    is_active = node.spec.Availability == NodeAvailability.ACTIVE
    is_connected = is_up(node) and not is_disconnected(node)
    return not (is_connected and is_active) or statuses.get(node.id) == "unreachable"


def _render(view: View, statuses: Mapping[str, str], node: Node) -> NodeSummary:
    tasks = map(view.tasks.require, view.tasks.list_ids(node=node.id))
    return NodeSummary(
        ID=node.id,
        Name=node.display_name,
        State=node.status.State,
        Availability=node.spec.Availability,
        ManagerStatus=statuses.get(node.id, ""),
        Address=node.status.Addr,
        Version=node.description.Engine.EngineVersion,
        RunningTasks=sum(counts_as_running(task, node) for task in tasks if task.service_id),
    )

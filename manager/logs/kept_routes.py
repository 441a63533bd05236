"""The routes behind `skep kept-logs ls` and `skep kept-logs rm`."""

from __future__ import annotations

from fastapi import APIRouter, Request

from manager.logs.core.kept import list_log_nodes, narrow_selector, select_permitted
from manager.logs.kept import delete_kept_logs, list_kept_logs
from manager.routing.dependencies import Cluster, Query
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.tunnel.broadcast import select_nodes
from skep.api.access.operation import Action
from skep.api.access.request import AuditedObject
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse, cancel_on_disconnect
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate, annotate_objects
from skep.api.stack_patterns import covers_stack
from skep.api.types.monitoring.kept_logs import MAX_LISTED, KeptLogSelector, KeptLogSummary

router = APIRouter()

_FILTERS = {
    "stack": (str, "Only the logs of this stack."),
    "service": (str, "Only the service with this name or id. Repeatable."),
    "task": (str, "Only the task with this id, or with a prefix of at least 8 characters."),
    "node": (str, "Only the node with this name or id. Repeatable."),
}
_LIST_QUERY = {**_FILTERS, "limit": (int, "The number of logs: at most 1,000, by default 100.")}
_DELETE_QUERY = {**_FILTERS, "all": (bool, "Needed without a stack, a service or a task.")}


@router.get("/cluster/kept-logs", openapi_extra=describe(KeptLogSummary, query=_LIST_QUERY))
async def get_kept_logs(request: Request, query: Query, env: Cluster) -> JsonResponse:
    """List the logs of ended tasks on all nodes, newest first."""
    limit = query.integer("limit", 100)
    if not 0 <= limit <= MAX_LISTED:
        raise InvalidArgument(f"the limit must be between 0 and {MAX_LISTED}")
    nodes, selector = _select(request, query, env, "logs")
    listing = list_kept_logs(request.app.state.open_stream, nodes, selector, limit)
    return JsonResponse(await cancel_on_disconnect(request, listing))


@router.delete("/cluster/kept-logs", openapi_extra=describe(KeptLogSummary, query=_DELETE_QUERY))
async def delete_logs(request: Request, query: Query, env: Cluster) -> JsonResponse:
    """Delete the logs of ended tasks on all nodes. `Failures` names the nodes that keep theirs."""
    nodes, selector = _select(request, query, env, "delete")
    if not (selector.stack or selector.services or selector.task or query.strict_boolean("all")):
        raise InvalidArgument("name a stack, a service or a task, or set `all`")
    summary = await delete_kept_logs(request.app.state.open_stream, nodes, selector)
    failed_count = len(summary.Failures)
    error = f"{failed_count} of {len(nodes)} nodes have failed" if failed_count else ""
    annotate(request.scope, error=error, logs=summary.Count)
    return JsonResponse(summary)


def _select(
    request: Request, query: Query, env: Cluster, verb: Action
) -> tuple[list[Node], KeptLogSelector]:
    view, stack, task = env.store.view(), query.text("stack"), query.text("task")
    services, node_names = query.texts("service"), query.texts("node")
    annotate(request.scope, name=",".join(services) or task or stack, stack=stack)
    permitted = select_permitted(env.rights, verb, "service")
    if stack and env.rights is not UNRESTRICTED:
        env.rights.require(verb, "service", stack)
    elif not stack:
        annotate_objects(request.scope, _list_audited(env, permitted, services, task))
    nodes = select_nodes(view, node_names, "logs") if node_names else list_log_nodes(view)
    return nodes, narrow_selector(view, permitted, stack, services, task)


def _list_audited(
    env: Cluster, permitted: KeptLogSelector, services: list[str], task: str
) -> list[AuditedObject]:
    """Return one object for each stack whose logs the request can reach."""
    if not services:
        return [AuditedObject(task, stack) for stack in sorted(permitted.scopes)]
    rows, by_stack = env.store.view().services, dict[str, list[str]]()
    for ref in services:
        stack = get_owner(rows.get(ref) or rows.find(name=ref))
        if not stack and env.rights is not UNRESTRICTED:  # the service may have been removed
            stack = env.rights.scopes.find_reserving_stack(ref)
        is_reached = permitted.is_unrestricted or covers_stack(permitted.scopes, stack)
        by_stack.setdefault(stack if is_reached else "", []).append(ref)
    return [AuditedObject(",".join(refs), stack) for stack, refs in by_stack.items()]

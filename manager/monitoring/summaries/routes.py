"""Routes under /cluster/summary: cluster totals, and paginated lists for the dashboard."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Annotated, Any, Final, TypeVar

from fastapi import APIRouter, Depends, Request
from msgspec.structs import replace

from manager.access.store import restrict_env
from manager.access.targets import find_owner
from manager.monitoring.env import MonitoringEnv
from manager.monitoring.summaries.cluster import summarize_cluster
from manager.monitoring.summaries.nodes import summarize_nodes
from manager.monitoring.summaries.secrets import summarize_secrets
from manager.monitoring.summaries.services import summarize_services, summarize_stacks
from manager.monitoring.summaries.tasks import TaskCriteria, summarize_tasks
from manager.reporting.search import DEFAULT_LIMIT, MAX_LIMIT, SummaryQuery
from manager.routing.dependencies import Manager, Query, get_cluster_env
from manager.routing.env import ClusterEnv
from manager.state.objects.secret import Secret
from manager.tasks.index_cache import Indexes
from skep.api.access.operation import AccessLevel
from skep.api.access.request import AccessRequest
from skep.api.access.rights import MissingRight
from skep.api.access.table import OPERATIONS
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_access_request
from skep.api.http.query import Arguments
from skep.api.types.monitoring.summaries import (
    ClusterSummary,
    NodeSelection,
    NodeSummary,
    SecretSummary,
    ServiceSummary,
    StackSummary,
    SummaryPage,
    TaskOrder,
    TaskSelection,
    TaskSummary,
)

Env = Annotated[MonitoringEnv, Depends(get_cluster_env)]

router = APIRouter()

_SelectionT = TypeVar("_SelectionT", bound=StrEnum)
_STACK_PARAMETER = (str, "Only this stack.")
_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS}


def _describe_list(page: Any, searched: str, **filters: tuple[Any, str]) -> dict[str, Any]:
    query = {
        "search": (str, f"Only rows with this text in their {searched}, in any case."),
        "ref": (str, "Only the object with this name or id. Needs the right to inspect it."),
        "offset": (int, "How many rows to skip."),
        "limit": (int, f"The page size: {DEFAULT_LIMIT} by default, at most {MAX_LIMIT}."),
    }
    return describe(page, query=query | filters)


@router.get("/cluster/summary", openapi_extra=describe(ClusterSummary))
async def get_cluster_summary(env: Env, manager: Manager, cache: Indexes) -> JsonResponse:
    """Show the totals of nodes, tasks and resources. Works without a leader."""
    if env.rights is UNRESTRICTED:
        secrets = env.store.view().secrets.scan()
    else:
        secrets = _list_allowed_secrets(env)
    return JsonResponse(await summarize_cluster(env, cache, secrets, manager.clock.now_s()))


@router.get(
    "/cluster/summary/stacks", openapi_extra=_describe_list(SummaryPage[StackSummary], "name")
)
async def list_stack_summaries(
    request: Request, env: Env, cache: Indexes, query: Query
) -> JsonResponse:
    """List a page of stacks by name."""
    _authorize_ref(request, env, "StackInspect", query.text("ref"))
    return JsonResponse(await summarize_stacks(env, cache, _parse_query(query)))


@router.get(
    "/cluster/summary/services",
    openapi_extra=_describe_list(
        SummaryPage[ServiceSummary], "name or image", stack=_STACK_PARAMETER
    ),
)
async def list_service_summaries(
    request: Request, env: Env, cache: Indexes, query: Query
) -> JsonResponse:
    """List a page of services by name."""
    _authorize_ref(request, env, "ServiceInspect", query.text("ref"))
    return JsonResponse(
        await summarize_services(env, cache, _parse_query(query), query.text("stack"))
    )


@router.get(
    "/cluster/summary/tasks",
    openapi_extra=_describe_list(
        SummaryPage[TaskSummary],
        "name, image, node or error",
        service=(str, "Only this service."),
        stack=_STACK_PARAMETER,
        node=(str, "Only this node."),
        secret=(str, "Only tasks with any version of this secret. Needs the right to inspect it."),
        state=(TaskSelection, "The tasks to list; all by default."),
        sort=(TaskOrder, "By name (the default), or the most recently created first."),
    ),
)
async def list_task_summaries(
    request: Request, env: Env, cache: Indexes, query: Query
) -> JsonResponse:
    """List a page of tasks, sorted by name, or newest first with `state=problems`."""
    criteria = TaskCriteria(
        service=query.text("service"),
        stack=query.text("stack"),
        node=query.text("node"),
        secret=query.text("secret"),
        state=_parse_choice(query, "state", TaskSelection.ALL),
        order=_parse_choice(query, "sort", TaskOrder.NAME),
    )
    _authorize_ref(request, env, "TaskInspect", query.text("ref"))
    _authorize_ref(request, env, "SecretUsage", criteria.secret)
    return JsonResponse(await summarize_tasks(env, cache, _parse_query(query), criteria))


@router.get(
    "/cluster/summary/nodes",
    openapi_extra=_describe_list(
        SummaryPage[NodeSummary],
        "name or address",
        state=(NodeSelection, "The nodes to list; all by default."),
    ),
)
async def list_node_summaries(request: Request, env: Env, query: Query) -> JsonResponse:
    """List a page of nodes by name, managers first."""
    _authorize_ref(request, env, "NodeInspect", query.text("ref"))
    state = _parse_choice(query, "state", NodeSelection.ALL)
    return JsonResponse(await summarize_nodes(env, _parse_query(query), state))


@router.get(
    "/cluster/summary/secrets", openapi_extra=_describe_list(SummaryPage[SecretSummary], "name")
)
async def list_secret_summaries(request: Request, env: Env, query: Query) -> JsonResponse:
    """List a page of secrets by name, each in its current version."""
    _authorize_ref(request, env, "SecretInspect", query.text("ref"))
    return JsonResponse(await summarize_secrets(env, _parse_query(query)))


def _authorize_ref(request: Request, env: MonitoringEnv, operation_name: str, ref: str) -> None:
    access_request = get_access_request(request.scope)
    if ref and access_request is not None and access_request.rights is not UNRESTRICTED:
        _authorize_as(env, access_request, operation_name, ref)


def _parse_query(query: Arguments) -> SummaryQuery:
    return SummaryQuery(
        search=query.text("search").casefold(),
        ref=query.text("ref"),
        offset=query.integer("offset"),
        limit=query.integer("limit", DEFAULT_LIMIT),
    )


def _parse_choice(query: Arguments, name: str, default: _SelectionT) -> _SelectionT:
    kind, text = type(default), query.text(name) or default.value
    try:
        return kind(text)
    except ValueError:
        raise InvalidArgument(f"invalid {name} {text[:64]!r}: use {', '.join(kind)}") from None


def _authorize_as(env: ClusterEnv, request: AccessRequest, operation_name: str, ref: str) -> None:
    """Authorize `ref` as if it were the target of the named operation.

    Errors:  MissingRight, a NotFound subclass, AmbiguousRef.
    """
    operation, rights = _OPERATIONS[operation_name], request.rights
    assert rights is not UNRESTRICTED
    verb, kind = operation.action, operation.resource
    if not rights.allows_anywhere(verb, kind):
        raise MissingRight(rights.user, verb, kind, "in any scope")
    if operation.level is AccessLevel.TARGET:
        unfiltered = env.store.view().unfiltered
        owned = find_owner(unfiltered, replace(request, operation=operation, target=ref))
        rights.require(verb, kind, owned.stack, ref)


def _list_allowed_secrets(env: ClusterEnv) -> Iterable[Secret]:
    """Return the secrets that a restricted user may list."""
    assert env.rights is not UNRESTRICTED
    return restrict_env(env, env.rights, _OPERATIONS["SecretList"]).store.view().secrets.scan()

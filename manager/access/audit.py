"""Search the audit logs of all managers and nodes, and merge the results."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import closing
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.raft.leadership import ApiRequest, ApiResponse, LeaderClient
from manager.raft.proposals import NotDone, OutcomeUnknown
from manager.state.objects.node import Node
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import StreamBroken, TunnelStream
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.audit.core.query import AuditQuery, merge_pages
from skep.api.audit.search import encode_query
from skep.api.errors import Conflict, NotFound, SkepError, Unavailable
from skep.api.types.auth.audit import AuditPage
from skep.api.types.nodes import NodeState, has_engine
from skep.process.printable import sanitize_line
from skep.process.streams import read_within_limit

_PATH: Final = "/skep/audit"
_TIMEOUT_S: Final = 10.0
_MAX_CONCURRENT_NODES: Final = 32
_MAX_PAGE_BYTES: Final = 4 << 20
_MAX_WARNINGS_PER_NODE: Final = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditSearchEnv:
    """The dependencies of an audit search: the node list, and clients for managers and daemons."""

    node_id: str
    nodes: Sequence[Node]
    call_locally: Callable[[ApiRequest], Awaitable[ApiResponse]]
    managers: LeaderClient
    open_stream: Callable[[str, RequestHead], Awaitable[TunnelStream]]


def restrict_query(query: AuditQuery, rights: Rights | Unrestricted) -> AuditQuery:
    """Limit a search to the stacks whose records a user may read. Errors: MissingRight."""
    if rights is UNRESTRICTED or (stacks := rights.get_stacks("list", "audit")) is UNRESTRICTED:
        return query
    for stack in query.filters.get("stack", ()):
        rights.require("list", "audit", stack)
    scopes = {stack: rights.scopes.by_stack[stack] for stack in stacks}
    scope_ids = {stack: s.identity for stack, s in scopes.items() if stack in s.InheritedStacks}
    return replace(
        query,
        filters={"stack": stacks, **query.filters},
        scope_ids={**query.scope_ids, **scope_ids},
    )


async def search_cluster(
    env: AuditSearchEnv, query: AuditQuery, node_names: Collection[str]
) -> AuditPage:
    """Search all nodes, or only the nodes with the given names or ids. Errors: NotFound."""
    remaining = iter(_select_nodes(env.nodes, node_names))
    merged = AuditPage()

    async def search_remaining() -> None:
        nonlocal merged
        for node in remaining:
            pages = await _search_node(env, node, query)
            merged = merge_pages([merged, *pages], query.limit)

    async with asyncio.TaskGroup() as group:
        for _ in range(_MAX_CONCURRENT_NODES):
            group.create_task(search_remaining())
    return replace(merged, Warnings=sorted(merged.Warnings))


def _select_nodes(nodes: Sequence[Node], names: Collection[str]) -> list[Node]:
    known = {name for node in nodes for name in (node.id, node.display_name)}
    if unknown := sorted({*names} - known):
        raise NotFound(f"node {sanitize_line(unknown[0])} not found")
    return [node for node in nodes if not names or node.id in names or node.display_name in names]


async def _search_node(env: AuditSearchEnv, node: Node, query: AuditQuery) -> list[AuditPage]:
    """Query a node's manager and daemon. If the manager fails, the daemon searches both logs."""
    parameters = encode_query(query)
    pages, has_manager_responded = [], False
    if node.manager is not None:
        response = _query_manager(env, node.id, node.manager.address, parameters)
        page, has_manager_responded = await _read_page(node, "manager", response, query)
        pages.append(page)
    if has_engine(node.description):
        parameters += b"" if has_manager_responded else b"&manager=true"
        page, _ = await _read_page(node, "daemon", _query_daemon(env, node, parameters), query)
        pages.append(page)
    return pages


async def _read_page(
    node: Node, process: str, response: Awaitable[bytes], query: AuditQuery
) -> tuple[AuditPage, bool]:
    """Return a page of results and whether the query succeeded. A failure becomes a warning."""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            page = msgspec.json.decode(await response, type=AuditPage)
    except SkepError as error:
        reason = error.message
    except TimeoutError:
        reason = f"it took longer than {_TIMEOUT_S:g} s"
    except (msgspec.MsgspecError, UnicodeError, RecursionError):
        reason = "its response is malformed"
    else:
        return _stamp_node_name(page, node.display_name, query), True
    warning = f"{node.display_name}: the records of its {process} could not be searched: {reason}"
    return AuditPage(Warnings=[warning]), False


def _stamp_node_name(page: AuditPage, node_name: str, query: AuditQuery) -> AuditPage:
    """Stamp a node's name on its records and warnings, so it cannot impersonate another node."""
    warnings = page.Warnings[:_MAX_WARNINGS_PER_NODE]
    return AuditPage(
        Records=[replace(record, Node=node_name) for record in filter(query.matches, page.Records)],
        HasMore=page.HasMore,
        Warnings=[f"{node_name}: {sanitize_line(warning)}" for warning in warnings],
    )


async def _query_manager(env: AuditSearchEnv, node_id: str, address: str, query: bytes) -> bytes:
    request = ApiRequest("GET", _PATH, query, (), b"")
    if node_id == env.node_id:
        response = await env.call_locally(request)
    else:
        try:
            await env.managers.connect(address)
            response = await env.managers.forward(address, request)
        except (NotDone, OutcomeUnknown) as error:  # these errors wrongly blame the leader
            raise Unavailable("it cannot be reached, or runs an older version") from error
    _check_status(response.status)
    return response.body


async def _query_daemon(env: AuditSearchEnv, node: Node, query: bytes) -> bytes:
    if node.status.State == NodeState.DOWN:
        raise Unavailable("it is down")
    head = RequestHead(method="GET", path=_PATH, query=query, principal=encode_principal(SYSTEM))
    try:
        with closing(await env.open_stream(node.id, head)) as stream:
            _check_status((await stream.read_response()).status)
            body = await read_within_limit(_iter_chunks(stream), _MAX_PAGE_BYTES)
    except Conflict as error:
        raise Unavailable("its release of Skep keeps no audit log") from error
    except StreamBroken as error:
        raise Unavailable("the connection to it was lost") from error
    if body is None:
        raise Unavailable("its response is too large")
    return body


async def _iter_chunks(stream: TunnelStream) -> AsyncIterator[bytes]:
    while chunk := await stream.read():
        yield chunk


def _check_status(status: int) -> None:
    if status != HTTPStatus.OK:
        raise Unavailable(f"it reported the status {status}")

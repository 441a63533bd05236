"""The route behind `skep gateway logs`."""

from __future__ import annotations

from typing import Final

from fastapi import APIRouter, Request

from manager.gateway_logs.merge import MergedLog
from manager.gateway_logs.node_log import LogQuery
from manager.gateway_logs.selection import select_services
from manager.logs.read import parse_since_ns, parse_tail
from manager.routing.dependencies import Cluster, Manager, Query
from manager.tunnel.broadcast import select_nodes
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import StreamResponse
from skep.api.http.gateway_logs import FILTER_PARAMETERS, parse_log_filter
from skep.api.http.openapi import describe
from skep.api.http.principals import annotate_objects, get_rights
from skep.api.types.monitoring.traffic import GatewayLogEntry

router = APIRouter()

_MEDIA_TYPE: Final = "application/x-ndjson"
_MAX_TAIL: Final = 10_000
_PARAMETERS: Final = {
    "follow": (bool, "Keep the stream open for new requests."),
    "since": (str, "The earliest time: a Unix timestamp, or RFC 3339."),
    "tail": (str, f"Only the last matching requests of all nodes, up to {_MAX_TAIL:,}; or `all`."),
    "service": (str, "Only this service. Repeatable."),
    "stack": (str, "Only the services of this stack."),
    "node": (str, "Only the gateway of the node with this name or id. Repeatable."),
    **FILTER_PARAMETERS,
}


@router.get(
    "/cluster/gateway/logs",
    openapi_extra=describe(GatewayLogEntry, media_type=_MEDIA_TYPE, query=_PARAMETERS),
)
async def get_gateway_logs(
    request: Request, query: Query, cluster: Cluster, manager: Manager
) -> StreamResponse:
    """Stream the requests that the gateways of all nodes have served, in chronological order."""
    view, rights = cluster.store.view(), get_rights(request.scope)
    parse_log_filter(query)
    select_nodes(view, query.texts("node"), "gateway")
    if len(query.texts("stack")) > 1:
        raise InvalidArgument("name only one stack, or each of the services")
    sees_all = rights is UNRESTRICTED or rights.allows("logs", "service", "")
    services = select_services(view, query.texts("service"), query.text("stack"), sees_all=sees_all)
    annotate_objects(request.scope, services.list_audited(view))
    log_query = LogQuery(
        store=cluster.store,
        open_stream=request.app.state.open_stream,
        clock=manager.clock,
        services=services,
        node_names=query.texts("node"),
        filters=[(name, value) for name in FILTER_PARAMETERS for value in query.texts(name)],
        since_ns=max(parse_since_ns(query.text("since")), 0),
        tail=_parse_tail(query.text("tail")),
        follow=query.boolean("follow"),
    )
    return StreamResponse(MergedLog(log_query).iter_lines(), _MEDIA_TYPE)


def _parse_tail(text: str) -> int | None:
    tail = parse_tail(text)
    if text not in ("", "all") and (tail is None or tail > _MAX_TAIL):
        raise InvalidArgument(f"invalid tail: use a number up to {_MAX_TAIL}, or all")
    return tail

"""The routes behind `skep events`, and behind the cluster's part of `docker events`."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request

from manager.monitoring.events.core.filters import EventFilter, StreamQuery
from manager.monitoring.events.docker_events import stream_events
from manager.monitoring.events.node_source import EventsEnv
from manager.monitoring.events.stream import ClusterEventStream, find_start
from manager.reporting.object_events import ObjectEvent
from manager.routing.dependencies import Manager, Query
from manager.state.queries.data_owners import map_inherited_indexes
from skep.api.http.bodies import StreamResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal, get_rights
from skep.api.types.monitoring.cluster_events import ClusterEvent

router = APIRouter()

_MEDIA_TYPE = "application/x-ndjson"
_PARAMETERS = {
    "cursor": (str, "Resume after the event or bookmark with this cursor."),
    "since": (str, "Start at this Unix time; 0 for the whole history. The default is now."),
    "follow": (bool, "Wait for new events after the history. The default is true."),
    "filters": (str, "JSON, as in Docker's API: type, action, service, stack, node, label."),
}


async def get_events_env(request: Request) -> EventsEnv:
    """Return the sources of events."""
    env: EventsEnv = request.app.state.events_env
    return env


@router.get(
    "/cluster/event-stream",
    openapi_extra=describe(ClusterEvent, media_type=_MEDIA_TYPE, query=_PARAMETERS),
)
async def get_event_stream(
    request: Request, env: Annotated[EventsEnv, Depends(get_events_env)], arguments: Query
) -> StreamResponse:
    """Stream the events of objects, tasks and all nodes' containers, with cursors and gaps."""
    query = StreamQuery(
        start=find_start(env, arguments.text("cursor"), arguments.timestamp_ns("since")),
        event_filter=EventFilter(
            arguments.filters(), get_rights(request.scope), map_inherited_indexes(env.store.view())
        ),
        follow=arguments.boolean("follow", default=True),
        principal=get_principal(request.scope),
    )
    return StreamResponse(ClusterEventStream(env, query).iter_lines(), _MEDIA_TYPE)


@router.get(
    "/cluster/events",
    openapi_extra=describe(
        ObjectEvent, media_type=_MEDIA_TYPE, query={"since": _PARAMETERS["since"]}
    ),
)
async def get_events(env: Manager, arguments: Query) -> StreamResponse:
    """Stream changes of nodes, services, networks, secrets and configs as JSON lines."""
    events = stream_events(env, arguments.timestamp_ns("since"))
    return StreamResponse(events, media_type=_MEDIA_TYPE)

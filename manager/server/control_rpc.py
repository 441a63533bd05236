"""The Control gRPC service: serves API requests that other managers forward, and reports status."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.raft.member_status import RaftMemberStatus
from protos.skep.v1.control_pb2 import (
    Header,
    HttpRequest,
    HttpResponse,
    StatusRequest,
    StatusResponse,
)
from skep.api.access.principal import decode_principal
from skep.api.http.principals import find_author
from skep.transport.server import ServerCall

Serve = Callable[[ApiRequest], Awaitable[ApiResponse]]


class ManagerControlService:
    """Passes forwarded requests to this manager's HTTP application."""

    def __init__(self, serve: Serve, get_status: Callable[[], RaftMemberStatus]) -> None:
        self._serve = serve
        self._get_status = get_status

    async def Forward(self, request: HttpRequest, context: ServerCall) -> HttpResponse:
        """Serve a forwarded API request. Errors: NotDone if this manager is not the leader."""
        headers = tuple(_headers_from_wire(request.headers))
        response = await self._serve(
            ApiRequest(
                method=request.method,
                path=request.path,
                query=request.query.encode("latin-1", "replace"),
                headers=headers,
                body=request.body,
                principal=decode_principal(request.principal, find_author(headers)),
            )
        )
        return HttpResponse(
            status=response.status,
            headers=[
                Header(name=name.decode("latin-1"), value=value.decode("latin-1"))
                for name, value in response.headers
            ],
            body=response.body,
        )

    async def Status(self, request: StatusRequest, context: ServerCall) -> StatusResponse:
        """Return this manager's own status."""
        status = self._get_status()
        return StatusResponse(
            node_id=status.node_id,
            raft_id=status.raft_id,
            term=status.term,
            leader=status.leader,
            commit_index=status.commit_index,
            applied_index=status.applied_index,
            version=status.version,
            schema=status.schema,
            auto_unlock_error=status.auto_unlock_error,
            lag_s=status.lag_s,
            is_overloaded=status.is_overloaded,
            leader_round_trip_s=status.leader_round_trip_s,
            saturated_peers=status.saturated_peers,
            deposition_ages_s=status.deposition_ages_s,
            time_ns=status.time_ns,
            is_disk_hung=status.is_disk_hung,
        )


def _headers_from_wire(headers: Iterable[Header]) -> Iterable[tuple[bytes, bytes]]:
    for header in headers:
        yield header.name.encode("latin-1", "replace"), header.value.encode("latin-1", "replace")

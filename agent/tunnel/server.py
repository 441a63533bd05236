"""Serve the requests that managers send through tunnels, on the daemon's own application."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from starlette.types import ASGIApp, Scope

from agent.tunnel.connection import TunnelConnection
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import TunnelStream, headers_from_wire
from skep.api.access.table import find_operation
from skep.api.cluster_errors import REMEMBERED_EXECS, ExecInterrupted
from skep.api.errors import Forbidden, NoSuchContainer, SkepError
from skep.api.http.bodies import JsonResponse
from skep.api.http.hijack import CONNECTION_EXTENSION
from skep.api.http.principals import PRINCIPAL_KEY, TUNNELLED_KEY
from skep.api.versions import split_version


class TunnelServer:
    """Serves the streams of a node's tunnels, and rejects operations that may not be tunnelled."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._attached_containers: list[str] = []
        # Remember interrupted execs: if a manager dies, its client may inspect them via another.
        self._interrupted_execs: deque[str] = deque(maxlen=REMEMBERED_EXECS)

    async def serve(self, stream: TunnelStream, request: RequestHead) -> None:
        """Serve the request of one stream, and close the stream."""
        connection = TunnelConnection(stream, request)
        scope = _build_scope(request, connection)
        with closing(stream), suppress(ConnectionError):
            try:
                with self._admit(request, stream):
                    await self._app(scope, connection.receive, connection.send)
            except SkepError as error:
                refusal = JsonResponse({"message": error.message}, error.http)
                await refusal(scope, connection.receive, connection.send)
            connection.finish()

    @contextmanager
    def _admit(self, request: RequestHead, stream: TunnelStream) -> Iterator[None]:
        """Check that a request may be served, and track it while the block runs.

        Errors:  Forbidden, NoSuchContainer, ExecInterrupted.
        """
        match = find_operation(request.method, split_version(request.path)[1])
        if match is None or not match[0].is_served_in_tunnels:
            raise Forbidden(f"{request.method} {request.path} cannot be sent to another node")
        name, target = match[0].name, match[1]
        # Allow a kill only while attached: `docker attach` uses it to forward signals, but a plain
        # `docker kill` must not reach other nodes.
        if name == "ContainerKill" and target not in self._attached_containers:
            raise NoSuchContainer(target)
        if name == "ExecInspect" and target in self._interrupted_execs:
            raise ExecInterrupted
        if name == "ContainerAttach":
            self._attached_containers.append(target)
        try:
            yield
        finally:
            if name == "ContainerAttach":
                self._attached_containers.remove(target)
            if name == "ExecStart" and stream.is_cut:
                self._interrupted_execs.append(target)


def _build_scope(request: RequestHead, connection: TunnelConnection) -> Scope:
    return {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "scheme": "http",
        "method": request.method,
        "path": request.path,
        "root_path": "",
        "query_string": request.query,
        "headers": headers_from_wire(request.headers),
        "client": None,
        "server": None,
        "state": {PRINCIPAL_KEY: connection.principal, TUNNELLED_KEY: True},
        "extensions": {CONNECTION_EXTENSION: connection},
    }

"""Send requests for a task's container or an exec to the task's node, and builds to their node."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import closing
from http import HTTPStatus

import msgspec
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from manager.dispatcher.core.member_names import get_container_id
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name, is_unreachable
from manager.tasks.render import to_api
from manager.tunnel.core.references import is_task_reference, require_exec_task, require_task
from manager.tunnel.relay import RequestRelay, build_request_head
from manager.tunnel.tunnels import Tunnels
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import TunnelStream
from skep.api.access.control import AccessControl
from skep.api.access.operation import Operation, Transfer
from skep.api.access.table import find_operation
from skep.api.cluster_errors import REMEMBERED_EXECS, ExecInterrupted
from skep.api.errors import Conflict, NoSuchContainer, NotFound, SkepError, Unavailable
from skep.api.http.access_middleware import AccessMiddleware
from skep.api.http.bodies import EncodedJsonResponse, cancel_on_disconnect
from skep.api.http.principals import delegate_audit, get_access_request
from skep.api.http.query import get_arguments
from skep.api.http.rendering import redact
from skep.api.types.deploys.stack_builds import BUILD_PATH
from skep.api.types.nodes import NodeState


class TunnelForwarder:
    """ASGI middleware that serves the tunnelled operations, and passes on all others.

    It reads this manager's state without a read barrier, so that a missing container gets an
    immediate 404 even without a leader. It authorizes each request; the node authorizes it again,
    and writes the audit record.
    """

    def __init__(
        self,
        app: ASGIApp,
        tunnels: Tunnels,
        get_view: Callable[[], View],
        access: AccessControl,
    ) -> None:
        self._app = app
        self._checked_app = AccessMiddleware(self._forward, access)
        self._tunnels = tunnels
        self._get_view = get_view
        self._interrupted_execs: deque[str] = deque(maxlen=REMEMBERED_EXECS)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: NoSuchContainer, NoSuchExec, Unavailable, Conflict."""
        match = find_operation(scope["method"], scope["path"])
        is_tunnelled = match is not None and match[0].is_tunnelled
        return (self._checked_app if is_tunnelled else self._app)(scope, receive, send)

    async def _forward(self, scope: Scope, receive: Receive, send: Send) -> None:
        # The access check may have replaced the client's reference with the task id.
        match = find_operation(scope["method"], scope["path"])
        assert match is not None
        operation, resolved_ref = match
        access_request = get_access_request(scope)
        ref = resolved_ref if access_request is None else access_request.target
        request, path = Request(scope, receive), scope["path"]
        if path == BUILD_PATH:
            await self._forward_build(request, send)
            return
        if path.startswith("/exec/"):
            task = self._find_exec(operation, ref)
        else:
            task = self._find_container(resolved_ref, ref)
            path = f"/containers/{get_container_id(task)}/{path.rpartition('/')[2]}"
        head = await build_request_head(request, path)
        if operation.name == "ContainerInspect" and is_task_reference(task, ref):
            response = await self._inspect_task(request, task, head)
            await response(scope, receive, send)
            return

        def on_broken() -> None:
            if operation.name == "ExecStart":
                self._interrupted_execs.append(ref)

        with closing(await self._open(request, task, head)) as stream:
            delegate_audit(scope)
            relay = RequestRelay(request, stream, self._get_node_name(task))
            response = await relay.build_response(
                await relay.read_response_head(body_follows=head.body_follows),
                on_broken,
                may_hijack=operation.transfer is Transfer.HIJACK,
            )
            await response(scope, receive, send)

    async def _forward_build(self, request: Request, send: Send) -> None:
        node_id = get_arguments(request.scope).text("node")
        if self._get_view().nodes.get(node_id) is None:
            raise NotFound(f"there is no node with the id {node_id[:64]!r} to build on")
        head = await build_request_head(request, BUILD_PATH)
        with closing(await self._open_node(request, node_id, head, "the builder")) as stream:
            delegate_audit(request.scope)
            relay = RequestRelay(request, stream, get_node_name(self._get_view(), node_id))
            response_head = await relay.read_response_head(body_follows=False)
            response = await relay.build_response(response_head, lambda: None, may_hijack=True)
            await response(request.scope, request.receive, send)

    def _find_container(self, resolved_ref: str, ref: str) -> Task:
        task = require_task(self._get_view(), resolved_ref)
        if not get_container_id(task):
            state, reason = task.status.State.name.lower(), task.status.Err or "it has no container"
            raise NoSuchContainer(f"{ref}: its task is {state}: {reason}")
        return task

    def _find_exec(self, operation: Operation, exec_id: str) -> Task:
        if operation.name == "ExecInspect" and exec_id in self._interrupted_execs:
            raise ExecInterrupted
        return require_exec_task(self._get_view(), exec_id)

    async def _inspect_task(self, request: Request, task: Task, head: RequestHead) -> Response:
        """Return a response with the fields of both the container and the task.

        `docker inspect TASK_ID` looks up a container first, and falls back to a task on a 404.
        Scripts expect that command to print the task's fields, even if the node is down.
        `docker exec TASK_ID` sends the same request, but needs the container's fields.
        """
        try:
            with closing(await self._open(request, task, head)) as stream:
                relay = RequestRelay(request, stream, self._get_node_name(task))
                status = (await relay.read_response_head(body_follows=False)).status
                body = await relay.read_response_body()
        except (Unavailable, Conflict) as error:
            raise NoSuchContainer(f"{task.id}: {error.message}") from error
        if status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
            return EncodedJsonResponse(body, status)
        if status != HTTPStatus.OK:
            raise NoSuchContainer(task.id)
        # Go ignores the case of JSON keys and keeps the last match, so the CLI sees the task `ID`.
        fields = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
        rendered = redact(request.scope, to_api(task, self._get_view()))
        for name, value in msgspec.to_builtins(rendered).items():
            fields.setdefault(name, value)
        return EncodedJsonResponse(msgspec.json.encode(fields) + b"\n")

    async def _open(self, request: Request, task: Task, head: RequestHead) -> TunnelStream:
        """Open a stream to a task's node. Errors: Unavailable, Conflict."""
        return await self._open_node(request, task.node_id, head, task.name)

    async def _open_node(
        self, request: Request, node_id: str, head: RequestHead, subject: str
    ) -> TunnelStream:
        node = self._get_view().nodes.get(node_id)
        try:
            if node is None or node.status.State == NodeState.DOWN:
                raise Unavailable("it is down")
            if is_unreachable(node):
                raise Unavailable("it does not answer")
            return await cancel_on_disconnect(request, self._tunnels.open(node_id, head))
        except SkepError as error:
            error_class = Conflict if isinstance(error, Conflict) else Unavailable
            name = get_node_name(self._get_view(), node_id)
            raise error_class(f"cannot reach {subject} on node {name}: {error.message}") from error

    def _get_node_name(self, task: Task) -> str:
        return get_node_name(self._get_view(), task.node_id)

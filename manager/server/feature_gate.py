"""Reject writes that need a feature that some manager lacks, as during a rolling upgrade."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import Any, Final

from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from manager.raft.leadership import Leadership
from manager.server.leader_proxy import READ_METHODS
from manager.state.core.query import View
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.core.features import FeatureUnavailable, WriteRequest, find_missing_feature
from skep.api.compatibility import Compatibility
from skep.api.formats import CLUSTER_SCHEMA
from skep.api.http.bodies import build_json_decoder, read_body, replay_body
from skep.api.http.query import get_arguments
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec

_DECODERS: Final[dict[str, Callable[[bytes], Any]]] = {
    "services": build_json_decoder(ServiceSpec),
    "secrets": build_json_decoder(SecretSpec),
    "configs": build_json_decoder(ConfigSpec),
}
_SWARM_DECODER: Final = build_json_decoder(SwarmSpec)
_LEVEL_DECODER: Final = build_json_decoder(Compatibility)
_VERSION_DECODER: Final = build_json_decoder(ContentVersion)
_FIELDS_DECODER: Final = build_json_decoder(dict[str, Any])
_DEPLOY_DECODER: Final = build_json_decoder(StackDeployRequest)
_STACK_PATH: Final = re.compile(r"/stacks/[^/]+/(?:deploy|plan|rollback)")
_ROTATE_PATH: Final = re.compile(r"/secrets/.+/rotate")
_PATH_WITH_SPEC: Final = re.compile(rf"/({'|'.join(_DECODERS)})/(?:create|(.+)/update)")


class FeatureGate:
    """An ASGI application that passes requests to `app`, unless they need newer managers.

    It also checks forwarded requests, since an older manager may have received them.
    """

    def __init__(self, app: ASGIApp, store: ReplicatedStore, leadership: Leadership) -> None:
        self._app = app
        self._store = store
        self._leadership = leadership

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: FeatureUnavailable, InvalidArgument, Unavailable."""
        if scope["method"] in READ_METHODS or self._store.view().schema >= CLUSTER_SCHEMA:
            return self._app(scope, receive, send)
        return self._serve_checked(scope, receive, send)

    async def _serve_checked(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        body = await read_body(request)
        await self._check(request, body)
        await self._app(scope, replay_body(body, receive), send)

    async def _check(self, request: Request, body: bytes) -> None:
        view = self._store.view()
        if find_missing_feature(_parse_write_request(request, body, view), view.schema) is None:
            return
        # The leader may have raised the schema a moment ago.
        await self._leadership.read_barrier()
        view = self._store.view()
        if feature := find_missing_feature(_parse_write_request(request, body, view), view.schema):
            raise FeatureUnavailable(feature)


def _parse_write_request(request: Request, body: bytes, view: View) -> WriteRequest:
    path: str = request.scope["path"]
    body = body if request.method == "POST" else b""  # no other method sends a gated spec
    if path == "/swarm/update" and body:
        return WriteRequest(
            path, _SWARM_DECODER(body), next((cluster.spec for cluster in view.clusters), None)
        )
    if path == "/cluster/compatibility" and body:
        return WriteRequest(path, level=_LEVEL_DECODER(body).Level)
    if _ROTATE_PATH.fullmatch(path) and body:
        return WriteRequest(path, lacks_data=_VERSION_DECODER(body).Data is None)
    query = get_arguments(request.scope)
    if "/revisions/" in path and (restore_secrets := query.text("restoreSecrets")):
        return WriteRequest(path, keeps_secrets=restore_secrets.lower() not in ("1", "t", "true"))
    if _STACK_PATH.fullmatch(path) and body:
        return _parse_stack_request(path, body, view)
    is_rollback = query.text("rollback") == "previous"
    return _parse_object_request(request, body, view, is_rollback=is_rollback)


def _parse_object_request(
    request: Request, body: bytes, view: View, *, is_rollback: bool
) -> WriteRequest:
    path: str = request.scope["path"]
    match = _PATH_WITH_SPEC.fullmatch(path)
    # The spec in a rollback request is ignored.
    if match is None or not body or (is_rollback and match[1] == "services" and match[2]):
        return WriteRequest(path, method=request.method)
    collection, ref = match.groups()
    candidates = getattr(view, collection).lookup(ref) if ref else []
    return WriteRequest(
        path, _DECODERS[collection](body), candidates[0].spec if len(candidates) == 1 else None
    )


def _parse_stack_request(path: str, body: bytes, view: View) -> WriteRequest:
    fields = _FIELDS_DECODER(body) or {}
    names = frozenset(filter(fields.get, fields))
    if path.endswith("/rollback"):
        return WriteRequest(path, stack_fields=names)
    deploy = _DEPLOY_DECODER(body)
    members = _list_writes(deploy.Spec, view)
    return WriteRequest(path, stack_fields=names, defaults=deploy.Defaults, members=members)


def _list_writes(stack: StackSpec, view: View) -> tuple[WriteRequest, ...]:
    """Return a write for each service, secret and config of a stack."""
    writes = []
    for collection in _DECODERS:
        for spec in getattr(stack, collection.title()):
            stored = getattr(view, collection).find(name=spec.Name)
            writes.append(WriteRequest("", spec, None if stored is None else stored.spec))
    return tuple(writes)

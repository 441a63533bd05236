"""Serve the features' handlers: decode and limit requests, and refuse calls on a follower.

`rpc_auth.py` has authorized a call by then.
"""

from __future__ import annotations

from collections.abc import Iterable
from inspect import isasyncgenfunction, iscoroutinefunction
from typing import Any

from manager.caller import Caller, caller, current_certificate
from manager.feature import FeatureEnv, Handler
from protos.call import Upload, Watch
from skep.transport.methods import RpcMethod
from skep.transport.server import RpcServer, ServerCall


def add_handlers(server: RpcServer, handlers: Iterable[Handler], env: FeatureEnv) -> None:
    """Register handlers on a server. `env` must have the fields that their features declare."""
    for handler in handlers:
        _add_handler(server, handler, env)


def _add_handler(server: RpcServer, handler: Handler, env: FeatureEnv) -> None:
    row, respond = handler.method, handler.respond

    def answer(request: Any, call: ServerCall) -> Any:
        owner = env.current.require() if handler.needs_leader else env
        host, key_digest = call.connection.peer_host, current_certificate.get().key_digest
        return respond(owner, Caller(caller().node_id, host, key_digest), request)

    method = RpcMethod(
        row.path,
        has_request_stream=isinstance(row, Upload),
        has_response_stream=isinstance(row, Watch),
        decode_request=row.decode_request,
        encode_response=row.encode_response,
    )
    is_async = iscoroutinefunction(respond) or isasyncgenfunction(respond)
    server.add_method(method, answer, is_async=is_async)

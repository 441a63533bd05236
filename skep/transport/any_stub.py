"""gRPC client stubs for the agent. Unlike protoc's stubs, they do not import grpcio."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeAlias

from skep.transport.channel import Channel
from skep.transport.methods import find_methods

if TYPE_CHECKING:
    import grpc.aio


AnyChannel: TypeAlias = "grpc.aio.Channel | Channel"


class AnyStub:
    """A stub for a service such as `skep.v1.CA`, over either a grpcio or a Skep channel."""

    def __init__(self, channel: AnyChannel, service: str) -> None:
        self._channel = channel
        self._methods = find_methods(service)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = self._methods[name]
        request_kind = "stream" if method.has_request_stream else "unary"
        response_kind = "stream" if method.has_response_stream else "unary"
        call: Callable[..., Any] = getattr(self._channel, f"{request_kind}_{response_kind}")(
            method.path,
            request_serializer=method.encode_request,
            response_deserializer=method.decode_response,
        )
        setattr(self, name, call)  # cache it, so later lookups bypass `__getattr__`
        return call

"""Wrap unary and server-streaming service methods as gRPC call handlers."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import aclosing
from typing import Any, TypeVar

from google.protobuf.message import DecodeError, Message

from skep.api.errors import InvalidArgument
from skep.transport.h2.call import Call
from skep.transport.h2.server import Handler

Request = TypeVar("Request", bound=Message)


def unary_handler(
    request_type: type[Request], method: Callable[[Request, Call], Coroutine[Any, Any, Message]]
) -> Handler:
    """Return the handler of a unary method."""

    async def handle(call: Call) -> None:
        request = _decode_request(request_type, await call.receive_one())
        call.send_nowait(call.render(await method(request, call)).SerializeToString())

    return handle


def server_streaming_handler(
    request_type: type[Request], method: Callable[[Request, Call], AsyncGenerator[Message, None]]
) -> Handler:
    """Return the handler of a server-streaming method."""

    async def handle(call: Call) -> None:
        request = _decode_request(request_type, await call.receive_one())
        async with aclosing(method(request, call)) as messages:
            async for message in messages:
                await call.send(call.render(message).SerializeToString())

    return handle


def _decode_request(request_type: type[Request], message: bytes) -> Request:
    try:
        return request_type.FromString(message)
    except DecodeError as error:
        raise InvalidArgument(f"the request is not a valid {request_type.__name__}") from error

"""Methods of gRPC as functions of messages."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import aclosing
from typing import Any, TypeVar

from google.protobuf.message import DecodeError, Message

from api.errors import InvalidArgument
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.http2.server import Handler

Request = TypeVar("Request", bound=Message)


def one(
    kind: type[Request], answer: Callable[[Request, Call], Coroutine[Any, Any, Message]]
) -> Handler:
    """Return the handler of a method that answers a request with one message."""

    async def handle(call: Call) -> None:
        request = _decoded(kind, await call.receive_one())
        call.post((await answer(request, call)).SerializeToString())

    return handle


def many(
    kind: type[Request], answer: Callable[[Request, Call], AsyncGenerator[Message, None]]
) -> Handler:
    """Return the handler of a method that answers a request with a stream of messages."""

    async def handle(call: Call) -> None:
        request = _decoded(kind, await call.receive_one())
        async with aclosing(answer(request, call)) as messages:
            async for message in messages:
                await call.send(message.SerializeToString())

    return handle


def _decoded(kind: type[Request], message: bytes) -> Request:
    try:
        return kind.FromString(message)
    except DecodeError as error:
        raise InvalidArgument(f"the request is no {kind.__name__}") from error

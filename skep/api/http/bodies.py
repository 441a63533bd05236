"""Decode request bodies into the API's types; encode JSON responses, and stream bytes."""

from __future__ import annotations

import asyncio
import inspect
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import cache
from typing import Any, TypeVar

import msgspec
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from skep.api.errors import InvalidArgument, SkepError
from skep.api.go_json import describe_json_error, get_normalizer
from skep.api.http.hijack import get_connection
from skep.api.http.principals import Header, get_annotations
from skep.api.http.rendering import find_redactor
from skep.api.http.routing import Dependency, Depends, Endpoint, find_dependency
from skep.api.json_keys import KeyScanner, check_value_count, decode_if_canonical, strip_ports
from skep.process.tasks import race

JSON_LIMIT_BYTES = 4 << 20
_PORTS_JSON_LIMIT_BYTES = 16 << 20
# Larger bodies are decoded in a thread, so that they do not block the event loop.
INLINE_LIMIT_BYTES = 128 << 10
# Watch for a client disconnect only after this delay. Most work finishes sooner, saving a task.
_WATCH_DELAY_S = 0.05

T = TypeVar("T")

_ENCODER = msgspec.json.Encoder()
_JSON_TYPE = re.compile(r"\s*application/json\s*(;.*)?", re.IGNORECASE)
_EMPTY_BODY_MESSAGE = "invalid JSON: got EOF while reading request body"
_STATUSES_WITHOUT_BODY = frozenset({204, 304})
_BODY_TYPE_BY_READER: dict[object, tuple[type[Any], bool]] = {}


class BodyTooLarge(SkepError):
    """The body exceeds the limit: 413."""

    http = 413
    grpc = "RESOURCE_EXHAUSTED"

    def __init__(self, limit_bytes: int = JSON_LIMIT_BYTES) -> None:
        super().__init__(f"request body too large: the limit is {limit_bytes} bytes")


def body(kind: type[Any], *, optional: bool = False, has_ports: bool = False) -> Depends:
    """Return the dependency that decodes a request's JSON body into `kind`, a Struct.

    Null means absent, field names ignore case, and conflicting duplicate keys are rejected. An
    optional body defaults to `kind()`. `has_ports` exempts a container's ports from size limits.
    Use:     `Annotated[ContainerCreateRequest, body(ContainerCreateRequest)]`.
    Errors:  InvalidArgument with the field's path; BodyTooLarge.
    """
    return Depends(build_body_reader(kind, optional=optional, has_ports=has_ports))


def build_body_reader(kind: type[Any], *, optional: bool, has_ports: bool = False) -> Dependency:
    """Return the dependency function that `body` wraps."""
    decode = build_json_decoder(kind, has_ports=has_ports)

    async def read(request: Request) -> Any:
        raw = await read_json(request, has_ports=has_ports)
        if not raw:
            if optional:
                return kind()
            raise InvalidArgument(_EMPTY_BODY_MESSAGE)
        if (audit := get_annotations(request.scope)) is not None:
            audit.exchange.has_body = True
        is_large = len(raw) > INLINE_LIMIT_BYTES
        value = await asyncio.to_thread(decode, raw) if is_large else decode(raw)
        if audit is not None:
            audit.exchange.body = value
        return value

    _BODY_TYPE_BY_READER[read] = kind, optional
    return read


def find_json_body(endpoint: Endpoint) -> tuple[type[Any], bool] | None:
    """Return the type of a route's `body` and whether it is optional; None if it has none."""
    calls = map(find_dependency, inspect.signature(endpoint, eval_str=True).parameters.values())
    return next(
        (_BODY_TYPE_BY_READER[call] for call in calls if call in _BODY_TYPE_BY_READER), None
    )


def build_json_decoder(kind: Any, *, has_ports: bool = False) -> Callable[[bytes], Any]:
    """Return a function that decodes a JSON request body into `kind`. Errors: InvalidArgument."""

    @cache
    def build_decoders() -> tuple[msgspec.json.Decoder[Any], Callable[[Any], Any], KeyScanner]:
        """Build the decoders lazily: building them for all types would slow down startup."""
        return msgspec.json.Decoder(kind), get_normalizer(kind), KeyScanner(kind)

    def decode(raw: bytes) -> Any:
        check_value_count(strip_ports(raw) if has_ports else raw)
        decoder, normalize, scanner = build_decoders()
        try:
            if (members := decode_if_canonical(raw)) is not None:
                return msgspec.convert(normalize(members), kind)
            if _has_exact_keys(scanner, raw) and b"null" not in raw:
                return _decode_exact(decoder, normalize, raw)
            return msgspec.convert(normalize(msgspec.json.decode(raw) or {}), kind)
        except RecursionError as error:
            raise InvalidArgument("invalid JSON: exceeded max depth") from error
        except (msgspec.MsgspecError, ValueError) as error:
            raise InvalidArgument(describe_json_error(raw, str(error))) from error

    return decode


def _decode_exact(
    decoder: msgspec.json.Decoder[T], normalize: Callable[[Any], Any], raw: bytes
) -> T:
    """Decode JSON whose keys match the field names exactly; normalize it only on failure."""
    try:
        return decoder.decode(raw)
    except msgspec.ValidationError as error:
        with suppress(msgspec.MsgspecError):
            return decoder.decode(_ENCODER.encode(normalize(msgspec.json.decode(raw))))
        raise error from None


def _has_exact_keys(scanner: KeyScanner, raw: bytes) -> bool:
    try:
        return scanner.has_exact_keys(raw.decode())
    except json.JSONDecodeError:
        msgspec.json.decode(raw)  # so that all syntax errors have msgspec's message
        raise


async def read_json(request: Request, *, has_ports: bool = False) -> bytes:
    """Return the body of a JSON request, b"" if it has none.

    Errors:  InvalidArgument for another content type; BodyTooLarge.
    """
    raw = await read_body(request, _PORTS_JSON_LIMIT_BYTES if has_ports else JSON_LIMIT_BYTES)
    if len(raw) > JSON_LIMIT_BYTES < len(await asyncio.to_thread(strip_ports, raw)):
        raise BodyTooLarge
    if raw:
        _check_content_type(get_header(request.scope, b"content-type"))
    return raw


async def read_body(request: Request, limit_bytes: int = JSON_LIMIT_BYTES) -> bytes:
    """Return the body of a request, b"" when it has none. Errors: BodyTooLarge."""
    length = get_header(request.scope, b"content-length")
    if length == "0":
        return b""
    if length and int(length) > limit_bytes:
        raise BodyTooLarge(limit_bytes)
    chunks: list[bytes] = []
    size, has_more = 0, True
    while has_more:  # a disconnect also ends the body
        message = await request.receive()
        chunks.append(message.get("body", b""))
        size, has_more = size + len(chunks[-1]), message.get("more_body", False)
        if size > limit_bytes:
            raise BodyTooLarge(limit_bytes)
    return b"".join(chunks)


def get_header(scope: Scope, name: bytes) -> str:
    """Return the first value of a header, or "". Faster than Starlette; `name` is lowercase."""
    headers: list[tuple[bytes, bytes]] = scope["headers"]
    for header_name, value in headers:
        if header_name == name:
            return value.decode("latin-1")
    return ""


def replay_body(body: bytes, receive: Receive) -> Receive:
    """Return a `receive` that yields the buffered body first, then delegates to the original."""
    is_body_sent = False

    async def replayed() -> Message:
        nonlocal is_body_sent
        if is_body_sent:
            return await receive()
        is_body_sent = True
        return {"type": "http.request", "body": body, "more_body": False}

    return replayed


def is_json_type(media_type: str) -> bool:
    """Return whether a Content-Type is `application/json`."""
    return _JSON_TYPE.fullmatch(media_type) is not None


def _check_content_type(media_type: str) -> None:
    if not is_json_type(media_type):
        raise InvalidArgument(
            f"unsupported Content-Type header ({media_type[:128]}): must be 'application/json'"
        )


class BufferedResponse(Response):
    """A response with a complete body. `headers` are in ASGI's form, without Content-Length."""

    def __init__(self, status: int, headers: Iterable[Header], content: bytes) -> None:
        self.status_code, self.background, self.body = status, None, content
        self.raw_headers = list(headers)
        if status not in _STATUSES_WITHOUT_BODY:
            self.raw_headers.append((b"content-length", b"%d" % len(content)))


class EncodedJsonResponse(BufferedResponse):
    """A response with JSON that is already encoded, including the final newline.

    It is sent as is, so the caller must already have redacted it for the user.
    """

    def __init__(
        self, content: bytes, status: int = 200, headers: dict[str, str] | None = None
    ) -> None:
        super().__init__(status, [(b"content-type", b"application/json")], content)
        if headers:
            self.headers.update(headers)


class JsonResponse(EncodedJsonResponse):
    """A response that encodes an API object as JSON.

    For a restricted user, fields are redacted according to their visibility classes.
    """

    def __init__(self, value: Any, status: int = 200) -> None:
        super().__init__(_ENCODER.encode(value) + b"\n", status)
        self._value = value

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response."""
        if (redactor := find_redactor(scope)) is not None:
            self.body = _ENCODER.encode(redactor.render(self._value)) + b"\n"
            self.headers["content-length"] = str(len(self.body))
        await super().__call__(scope, receive, send)


class EmptyResponse(BufferedResponse):
    """A response without a body."""

    def __init__(self, status: int = 204) -> None:
        super().__init__(status, (), b"")


class StreamResponse(Response):
    """A streaming response that sends chunks as they are produced, with backpressure.

    Status and headers are sent before the first chunk exists. If the client disconnects, the
    iterator is cancelled and closed. If the iterator raises, the connection is aborted, so that the
    client notices the incomplete response.
    """

    def __init__(
        self,
        chunks: AsyncIterator[bytes],
        media_type: str = "application/json",
        status: int = 200,
        headers: dict[str, str] | None = None,
    ) -> None:
        super().__init__(status_code=status, headers=headers, media_type=media_type)
        del self.headers["content-length"]
        self._chunks = chunks

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send all chunks, or stop when the client disconnects."""
        start = {"type": "http.response.start", "status": self.status_code}
        connection = get_connection(scope)
        try:
            await send({**start, "headers": self.raw_headers})
            if connection is None:
                await self._send_chunks(send)
            else:
                await _run_until_disconnect(self._send_chunks(send), connection.disconnected)
        finally:
            await _close(self._chunks)

    async def _send_chunks(self, send: Send) -> None:
        async for chunk in self._chunks:
            if chunk:
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        await send({"type": "http.response.body", "body": b"", "more_body": False})


async def cancel_on_disconnect(request: Request, work: Awaitable[T]) -> T:
    """Return the result of `work`; cancel it if the client disconnects.

    Use it for work that only this client needs and that may block, such as a registry request.
    Errors:  ClientDisconnect, which `ApiMiddleware` handles; any error of `work`.
    """
    connection = get_connection(request.scope)
    if connection is None:
        return await work
    watchers: list[asyncio.Task[None]] = []

    async def expire_on_disconnect() -> None:
        await connection.disconnected.wait()
        deadline.reschedule(0)

    def start_watcher() -> None:
        watchers.append(asyncio.create_task(expire_on_disconnect()))

    timer = asyncio.get_running_loop().call_later(_WATCH_DELAY_S, start_watcher)
    try:
        async with asyncio.timeout(None) as deadline:
            return await work
    except TimeoutError:
        if deadline.expired():
            raise ClientDisconnect from None
        raise
    finally:
        timer.cancel()
        for watcher in watchers:
            watcher.cancel()


async def _run_until_disconnect(work: Awaitable[Any], disconnected: asyncio.Event) -> None:
    """Run `work`; cancel it, without an error, when the client disconnects."""
    async with race(work, disconnected.wait()) as (task, _):
        pass
    if not task.cancelled() and (error := task.exception()) is not None:
        raise error


async def _close(chunks: AsyncIterator[bytes]) -> None:
    close = getattr(chunks, "aclose", None)
    if close is not None:
        await close()

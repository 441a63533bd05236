"""The types of the rows in `calls.py`, and the encoding of their requests and responses."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from types import NoneType
from typing import Any, Final, Generic, TypeVar

import msgspec
from google.protobuf.message import DecodeError, Message

from protos.skep.v1.dispatcher_pb2 import ApiValue
from skep.api.errors import Forbidden, InvalidArgument, SkepError, Unsupported

T = TypeVar("T")
RequestT = TypeVar("RequestT")
ResponseT = TypeVar("ResponseT")

FIRST_RELEASE: Final = "0.1.0"
_MAX_MESSAGE_BYTES: Final = 4 << 20  # gRPC's own limit


class NotAllowed(Forbidden):
    """The caller's role may not call the method."""


class Callers(Enum):
    """The certificates that may call a method."""

    MANAGERS = auto()
    NODES = auto()
    ANYONE = auto()  # also a machine that has only a join token


class Method:
    """A gRPC method, such as `Raft/Step`, with its permitted callers and its first release."""

    def __init__(self, name: str, callers: Callers, since: str = FIRST_RELEASE) -> None:
        self.path = f"/skep.v1.{name}"
        self.callers = callers
        self.since = since

    def __repr__(self) -> str:
        return self.path


class TypedMethod(Method, Generic[RequestT, ResponseT]):
    """A method whose messages the link and the managers' server encode and decode.

    A protobuf message travels as it is, None as an empty message, and any other type as
    MessagePack in an `ApiValue`. The decoders raise InvalidArgument for a request, and Unsupported
    for a response.
    """

    def __init__(
        self,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        *,
        since: str = FIRST_RELEASE,
        callers: Callers = Callers.NODES,
        timeout_s: float = 10.0,
        max_request_bytes: int = _MAX_MESSAGE_BYTES,
    ) -> None:
        super().__init__(name, callers, since)
        self.request, self.response = request, response
        self.timeout_s = timeout_s
        self.max_request_bytes = max_request_bytes
        self.encode_request: Callable[[RequestT], bytes] = _choose_encoder(request)
        self.encode_response: Callable[[ResponseT], bytes] = _choose_encoder(response)
        self.decode_response = _choose_decoder(response, Unsupported)
        self._decode_request = _choose_decoder(request, InvalidArgument)

    def decode_request(self, data: bytes) -> RequestT:
        """Check a request's size, and decode it. Errors: InvalidArgument."""
        if len(data) > self.max_request_bytes:
            raise InvalidArgument(
                f"a request to {self.path} may have at most {self.max_request_bytes} bytes"
            )
        return self._decode_request(data)


class Call(TypedMethod[RequestT, ResponseT]):
    """One request, and one response within `timeout_s`."""


class Watch(TypedMethod[RequestT, ResponseT]):
    """One request, and a stream of responses without a time-out."""


class Upload(TypedMethod[RequestT, ResponseT]):
    """A stream of requests on a connection of its own, and one response."""


def wrap_value(value: object) -> ApiValue:
    """Encode an API object. Any release accepts it, because older ones ignore unknown fields."""
    return ApiValue(version=1, msgpack=msgspec.msgpack.encode(value))


def decode_value(data: bytes, kind: type[T], failure: type[SkepError] = InvalidArgument) -> T:
    """Decode an API object from MessagePack. Errors: `failure`."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise failure(f"invalid {getattr(kind, '__name__', kind)}: {error}") from error


def _is_message(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, Message)


def _choose_encoder(kind: Any) -> Callable[[Any], bytes]:
    if kind is NoneType:
        return lambda _: b""
    if _is_message(kind):
        return lambda message: message.SerializeToString()
    return lambda value: wrap_value(value).SerializeToString()


def _choose_decoder(kind: type[T], failure: type[SkepError]) -> Callable[[bytes], T]:
    if kind is NoneType:
        return _ignore
    return partial(_parse if _is_message(kind) else _unwrap_value, kind, failure)


def _ignore(_data: bytes) -> Any:
    return None


def _parse(kind: Any, failure: type[SkepError], data: bytes) -> Any:
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise failure(f"invalid {kind.__name__}: {error}") from error


def _unwrap_value(kind: Any, failure: type[SkepError], data: bytes) -> Any:
    return decode_value(_parse(ApiValue, failure, data).msgpack, kind, failure)

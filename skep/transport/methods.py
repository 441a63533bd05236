"""Look up the methods of gRPC services in the protobuf descriptor pool."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Any

from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass


@dataclass(frozen=True, slots=True)
class RpcMethod:
    """A method's full name, its kind, and its message codecs, which default to raw bytes."""

    path: str
    has_request_stream: bool = False
    has_response_stream: bool = False
    encode_request: Callable[[Any], bytes] = bytes
    decode_request: Callable[[bytes], Any] = bytes
    encode_response: Callable[[Any], bytes] = bytes
    decode_response: Callable[[bytes], Any] = bytes


@cache
def find_methods(service: str) -> Mapping[str, RpcMethod]:
    """Return the methods of a service such as `skep.v1.Raft`. Import its `_pb2` module first."""
    methods = {}
    for method in descriptor_pool.Default().FindServiceByName(service).methods:
        request, response = GetMessageClass(method.input_type), GetMessageClass(method.output_type)
        methods[method.name] = RpcMethod(
            f"/{service}/{method.name}",
            method.client_streaming,
            method.server_streaming,
            request.SerializeToString,
            request.FromString,
            response.SerializeToString,
            response.FromString,
        )
    return methods

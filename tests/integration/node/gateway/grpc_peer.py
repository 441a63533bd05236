"""A gRPC server or client. It is a process because gRPC's threads would not enter a namespace.

Usage: grpc_peer.py serve ADDRESS | call ADDRESS REQUEST...
A request is the number of messages to stream, and the status to end with: `3,INTERNAL`.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc

_MESSAGE = b"x" * 10_000


def _stream(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
    # It reads to the end: HAProxy 2.6 may cancel a call that ends while its client still sends.
    count, status = b"".join(requests).decode().split(",")
    for _ in range(int(count)):
        yield _MESSAGE
    context.set_trailing_metadata([("reason", "asked")])
    context.set_code(grpc.StatusCode[status])


def _serve(address: str) -> None:
    methods = {"Stream": grpc.stream_stream_rpc_method_handler(_stream)}
    server = grpc.server(
        ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("Test", methods)]
    )
    server.add_insecure_port(address)
    server.start()
    sys.stdout.write("ready\n")
    sys.stdout.flush()
    sys.stdin.read()


def _call(address: str, requests: list[str]) -> None:
    with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
        for request in requests:
            call, count = channel.stream_stream("/Test/Stream")(iter([request.encode()])), 0
            try:
                for _ in call:
                    count += 1
            except grpc.RpcError:
                pass
            sys.stdout.write(f"{count},{call.code().name}\n")


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        _serve(sys.argv[2])
    else:
        _call(sys.argv[2], sys.argv[3:])

"""Requests, streams and hijacked connections, against a scripted server."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler

import pytest

from skep.api.errors import Unavailable
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.core.endpoint import parse_endpoint
from tests.fakes.scripted_daemon import ScriptedDaemon

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na\nb\r\n2\r\nc\n\r\n"


@pytest.fixture
def api(scripted_daemon: ScriptedDaemon) -> Iterator[ApiClient]:
    with closing(ApiClient(parse_endpoint(scripted_daemon.url))) as client:
        yield client


def send_and_close(data: bytes) -> Callable[[BaseHTTPRequestHandler], object]:
    return lambda handler: handler.wfile.write(data)


def test_path_and_query_are_encoded(api: ApiClient, scripted_daemon: ScriptedDaemon) -> None:
    query = {"filters": {"a": ["b"]}, "all": True, "id": [1, 2], "none": None}

    with pytest.raises(ErrorResponse, match="not found"):
        api.call("GET", api_path("services", "a/b?\n"), query=query)

    assert scripted_daemon.requests == [
        "GET /services/a%2Fb%3F%0A?filters=%7B%22a%22%3A%5B%22b%22%5D%7D&all=true&id=1&id=2"
    ]


def test_iterator_is_sent_in_chunks(api: ApiClient, scripted_daemon: ScriptedDaemon) -> None:
    expected = b"2\r\nab\r\na\r\n0123456789\r\n0\r\n\r\n"

    def echo(handler: BaseHTTPRequestHandler) -> None:
        framing = handler.headers["Transfer-Encoding"].encode()
        handler.wfile.write(
            b"HTTP/1.1 200 OK\r\n\r\n" + framing + handler.rfile.read(len(expected))
        )

    scripted_daemon.responses["/a"] = echo

    assert api.call("POST", "/a", body=iter([b"ab", b"", b"0123456789"])) == b"chunked" + expected


def test_error_of_a_streamed_body_is_not_taken_for_a_refusal(api: ApiClient) -> None:
    def fail() -> Iterator[bytes]:
        yield from ()
        raise Unavailable("the source is gone")

    with pytest.raises(Unavailable, match="the source is gone"):
        api.call("POST", "/a", body=fail())


def _refuse(status: int, retry_after: str) -> bytes:
    return (
        f"HTTP/1.1 {status} No\r\nRetry-After: {retry_after}\r\nContent-Length: 0\r\n\r\n".encode()
    )


def test_request_is_repeated_after_the_delay_of_an_overloaded_manager(
    api: ApiClient, scripted_daemon: ScriptedDaemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    delays_s: list[float] = []
    monkeypatch.setattr("skep.client.connection.api_client.time.sleep", delays_s.append)
    responses = iter((_refuse(503, "7"), b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1"))
    scripted_daemon.responses["/a"] = lambda handler: handler.wfile.write(next(responses))

    assert (api.post("/a", int), delays_s) == (1, [7])


@pytest.mark.parametrize(("status", "retry_after"), [(503, "600"), (503, "soon"), (429, "1")])
def test_other_refusals_are_not_repeated(
    api: ApiClient, scripted_daemon: ScriptedDaemon, status: int, retry_after: str
) -> None:
    scripted_daemon.responses["/a"] = send_and_close(_refuse(status, retry_after))

    with pytest.raises(ErrorResponse):
        api.post("/a", int)

    assert scripted_daemon.requests == ["POST /a"]


def test_requests_share_a_connection(
    api: ApiClient, scripted_daemon: ScriptedDaemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("skep.client.connection.api_client._MAX_IDLE_S", 600)
    scripted_daemon.responses["/a"] = 1

    api.get("/a", int)
    with pytest.raises(ErrorResponse):
        api.get("/missing", int)
    api.post("/a", int)

    assert scripted_daemon.connections == 1


def test_get_is_repeated_if_the_server_closed_the_idle_connection(
    api: ApiClient, scripted_daemon: ScriptedDaemon
) -> None:
    scripted_daemon.responses["/a"] = send_and_close(
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1"
    )

    assert [api.get("/a", int), api.get("/a", int)] == [1, 1]


def test_post_without_a_response_is_not_repeated(
    api: ApiClient, scripted_daemon: ScriptedDaemon
) -> None:
    scripted_daemon.responses = {"/a": 1, "/promote": send_and_close(b"")}
    api.get("/a", int)

    with pytest.raises(Unavailable, match="sent no response"):
        api.call("POST", "/promote")

    assert scripted_daemon.requests == ["GET /a", "POST /promote"]


def test_stream_yields_lines_across_chunks(api: ApiClient, scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.responses["/a"] = send_and_close(CHUNKED + b"0\r\n\r\n")

    assert list(api.stream_lines("/a")) == [b"a", b"bc"]


@pytest.mark.parametrize("data", [CHUNKED, b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\na\n"])
def test_truncated_stream_is_an_error(
    data: bytes, api: ApiClient, scripted_daemon: ScriptedDaemon
) -> None:
    scripted_daemon.responses["/a"] = send_and_close(data)

    with pytest.raises(Unavailable, match="incomplete response"):
        list(api.stream_lines("/a"))


def test_hijacked_connections_keep_early_bytes_and_half_close(
    api: ApiClient, scripted_daemon: ScriptedDaemon
) -> None:
    def echo_at_end(handler: BaseHTTPRequestHandler) -> None:
        handler.wfile.write(b"HTTP/1.1 101 UPGRADED\r\n\r\nearly ")
        handler.wfile.write(handler.rfile.read())

    def exchange(data: bytes) -> bytes:
        with api.hijack("POST", "/a") as stream:
            stream.sendall(data)
            stream.close_write()
            return b"".join(iter(lambda: stream.recv(100), b""))

    scripted_daemon.responses["/a"] = echo_at_end
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(exchange, [b"1", b"2", b"3"])) == [b"early 1", b"early 2", b"early 3"]

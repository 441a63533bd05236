"""Malformed and malicious HTTP requests, after which the daemon must still be healthy.

tests/SECURITY.md lists these attacks.
"""

from __future__ import annotations

import json
import resource
import socket

import pytest

from tests.integration.node.daemon_health import (
    UnixConnection,
    assert_stays_healthy,
    connect,
    exchange,
    resident_bytes,
)
from tests.integration.node.node import Node

_CREATE = b"POST /containers/create HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
_NOPE = b'10\r\n{"Image":"nope"}\r\n0\r\n\r\n'
_PING = b"GET /_ping HTTP/1.1\r\nHost: x\r\n"

SMUGGLED = {
    "length zero and chunks": _CREATE
    + b"Content-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n"
    + _NOPE,
    "length and chunks": _CREATE
    + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n"
    + _NOPE,
    "two lengths": _CREATE + b"Content-Length: 5\r\nContent-Length: 16\r\n\r\n{}",
    "negative length": _CREATE + b"Content-Length: -5\r\n\r\n",
    "length beyond 64 bits": _CREATE + b"Content-Length: 99999999999999999999\r\n\r\n",
    "unknown encoding": _CREATE + b"Transfer-Encoding: xchunked\r\n\r\n" + _NOPE,
    "space before the colon": _CREATE + b"Transfer-Encoding : chunked\r\n\r\n" + _NOPE,
    "folded header": _PING + b"A: b\r\n c\r\n\r\n",
    "zero byte in a header": _PING + b"A: b\0c\r\n\r\n",
    "chunk beyond 64 bits": _CREATE
    + b"Transfer-Encoding: chunked\r\n\r\nFFFFFFFFFFFFFFFFF\r\nx\r\n",
    "negative chunk": _CREATE + b"Transfer-Encoding: chunked\r\n\r\n-1\r\nx\r\n",
    "unknown method": b"BREW /_ping HTTP/1.1\r\nHost: x\r\n\r\n",
    "unknown version": b"GET /_ping HTTP/3.1\r\nHost: x\r\n\r\n",
    "no target": b"GET  HTTP/1.1\r\nHost: x\r\n\r\n",
    "tls": b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n",
}


@pytest.mark.parametrize("request_name", SMUGGLED)
def test_request_smuggling_attempts_are_rejected(daemon: Node, request_name: str) -> None:
    """The daemon sends one 400 and closes, so trailing bytes never become a second request."""
    response = exchange(daemon, SMUGGLED[request_name] + _PING + b"\r\n")

    assert response.startswith(b"HTTP/1.1 400 ")
    assert response.count(b"HTTP/1.1 ") == 1


def test_h2c_upgrade_is_ignored(daemon: Node) -> None:
    response = exchange(
        daemon,
        _PING + b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n"
        b"HTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n\r\n" + _PING + b"\r\n",
    )

    assert response.startswith(b"HTTP/1.1 200 ")
    assert response.count(b"HTTP/1.1 ") == 1


def test_http2_preface_after_a_request_is_rejected(daemon: Node) -> None:
    """It would bypass a filtering proxy that understands only HTTP/1.1 requests."""
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"

    response = exchange(daemon, _PING + b"\r\n" + preface + _PING + b"\r\n")

    assert response.startswith(b"HTTP/1.1 200 ")
    assert response.count(b"HTTP/1.1 400 ") == 1
    assert response.count(b"HTTP/1.1 ") == 2


@pytest.mark.parametrize(
    ("target", "status"),
    [
        ("//_ping", 200),
        ("/v1.44//_ping", 200),
        ("/v1.44/v1.44/_ping", 404),
        ("/v1.44/../_ping", 404),
        ("/containers/%2e%2e/_ping", 404),
        ("/containers/a%2fb/json", 404),
        ("/containers/%00/json", 404),
        ("/_ping;a=b", 404),
        ("/v1.44;x/_ping", 404),
        ("/_PING", 404),
        ("/v1.99/_ping", 400),
        ("/images/..%2f..%2fetc/json", 400),
        ("/volumes/..%2f..%2fetc", 404),
        ("/networks/..%2f..%2fetc", 404),
        ("/containers/" + "a" * 5000 + "/json", 404),
        ("/containers/json?limit=" + "9" * 5000, 400),
        ("/containers/json?limit=1e309", 400),
        ("/containers/json?filters=" + "%7B%22a%22:" * 3000, 400),
        ("/events?until=1&since=99999999999999999999", 400),
    ],
)
def test_ambiguous_paths_are_not_normalized(daemon: Node, target: str, status: int) -> None:
    """A path that a filtering proxy could read differently must not match a route."""
    response = exchange(
        daemon, f"GET {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode()
    )

    assert response[:13].decode() == f"HTTP/1.1 {status} "


def test_method_override_header_is_ignored(daemon: Node) -> None:
    response = exchange(
        daemon,
        b"POST /containers/json HTTP/1.1\r\nHost: x\r\nX-HTTP-Method-Override: GET\r\n"
        b"Content-Length: 0\r\nConnection: close\r\n\r\n",
    )

    assert response[:13] == b"HTTP/1.1 404 "


def _create(node: Node, content: bytes, query: str = "") -> tuple[int, str]:
    connection = UnixConnection(node)
    connection.request(
        "POST", f"/containers/create{query}", content, {"Content-Type": "application/json"}
    )
    response = connection.getresponse()
    message = json.loads(response.read()).get("message", "")
    connection.close()
    return response.status, message


@pytest.mark.parametrize(
    ("content", "fragment"),
    [
        (b'{"Image":"busybox","Image":"other"}', "duplicate key"),
        (b'{"Image":"busybox","HostConfig":{"Privileged":false,"Privileged":true}}', "duplicate"),
        (b'{"Image":"busybox"} {"Image":"busybox"}', "unexpected content after JSON"),
        (b'{"Image":"busybox","image":"other"}', "duplicate key"),
        (b'{"Image":"busybox","X":' + b"[" * 10**4 + b"]" * 10**4 + b"}", "max depth"),
        (b'{"Image":"busybox","X":' + b'{"a":' * 2000 + b"0" + b"}" * 2001, "max depth"),
        (b'{"Image":"busybox","X":' + b"[" * 10**6 + b"]" * 10**6 + b"}", "max depth"),
        (b'{"Image":"busybox","X":[' + b"[]," * 10**5 + b"0]}", "too many values"),
        (b'{"Image":"busybox","HostConfig":{"Memory":NaN}}', "invalid character 'N'"),
        (b'{"Image":"busybox","HostConfig":{"Memory":1e309}}', "out of range"),
        (b'{"Image":"busybox","HostConfig":{"Memory":' + b"9" * 10**5 + b"}}", "out of range"),
        (b'{"Image":"busybox","HostConfig":{"CpusetCpus":"0-4294967295"}}', "for cpuset cpus"),
        (b'{"Image":"busybox","Cmd":["a\\u0000b"]}', "NUL character"),
        (b'{"Image":"busybox","WorkingDir":"../../etc"}', "absolute path"),
        (b'{"Image":"../../etc"}', "invalid reference format"),
        (b'{"Image":"\xff"}', "invalid JSON"),
        (b'{"Image":"\\ud800"}', "invalid JSON"),
        (b"[]", "invalid JSON"),
    ],
    ids=lambda value: value[:40] if isinstance(value, str) else None,
)
def test_ambiguous_or_invalid_json_body_is_rejected(
    daemon: Node, content: bytes, fragment: str
) -> None:
    status, message = _create(daemon, content)

    assert status == 400
    assert fragment in message
    assert daemon.docker("ps", "-aq").stdout == ""


@pytest.mark.parametrize(
    "name", ["..%2f..%2fx", "-x", "a%0ab", "a%00b", "%D0%B0", "a" * 5000 + "/"]
)
def test_container_name_with_path_characters_is_rejected(daemon: Node, name: str) -> None:
    status, message = _create(daemon, b'{"Image":"busybox"}', f"?name={name}")

    assert status == 400
    assert "Invalid container name" in message


def test_hundred_thousand_labels_are_accepted(daemon: Node) -> None:
    labels = {f"label-{number}": "v" for number in range(10**5)}

    with assert_stays_healthy(daemon):
        status, _ = _create(daemon, json.dumps({"Image": "busybox", "Labels": labels}).encode())

        assert status == 201
        assert "label-99999" in daemon.docker("ps", "-a", "--format", "{{.Labels}}").stdout


@pytest.mark.parametrize("chunked", [False, True])
def test_gigabyte_of_json_is_refused_early(daemon: Node, chunked: bool) -> None:
    """The size limit applies to both encodings, and the body is neither buffered nor drained."""
    with assert_stays_healthy(daemon):
        before = resident_bytes(daemon)
        with connect(daemon) as connection:
            length = b"Transfer-Encoding: chunked" if chunked else b"Content-Length: 1073741824"
            connection.sendall(_CREATE + length + b"\r\n\r\n")
            chunk = b"x" * (1 << 20)
            frame = b"100000\r\n" + chunk + b"\r\n" if chunked else chunk
            sent = 0
            try:
                while sent < 1 << 30:
                    connection.sendall(frame)
                    sent += len(chunk)
            except OSError:
                pass
            response = connection.recv(4096)

        assert response.startswith(b"HTTP/1.1 413 ")
        assert sent < 64 << 20
        assert resident_bytes(daemon) - before < 32 << 20


def test_thousand_idle_connections_do_not_block_other_clients(daemon: Node) -> None:
    """Half of the connections send nothing, and half stop in the middle of a request."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(4096, limit[1]), limit[1]))
    idle: list[socket.socket] = []
    try:
        with assert_stays_healthy(daemon):
            for number in range(1000):
                idle.append(connect(daemon))
                if number % 2:
                    idle[-1].sendall(b"POST /containers/create HTTP/1.1\r\nHost: x\r\nA")

            assert daemon.docker("run", "--rm", "busybox", "echo", "well").stdout == "well\n"

            for connection in idle:
                connection.close()
    finally:
        for connection in idle:
            connection.close()
        resource.setrlimit(resource.RLIMIT_NOFILE, limit)

"""Versions, headers, error bodies, JSON bodies."""

from __future__ import annotations

import pytest

from skep.api.http.bodies import JSON_LIMIT_BYTES
from tests.api.served import Client


@pytest.mark.parametrize(
    ("path", "version"),
    [
        ("/version", [1, 56]),
        ("/v1.24/version", [1, 24]),
        ("/v1.56/version", [1, 56]),
        ("/v1.41.0/version", [1, 41]),
    ],
)
async def test_api_version_is_taken_from_path(
    client: Client, path: str, version: list[int]
) -> None:
    reply = await client.request("GET", path)

    assert version == reply.json()


@pytest.mark.parametrize(
    ("path", "message"),
    [
        (
            "/v1.23/version",
            "client version 1.23 is too old. Minimum supported API version is 1.24, "
            "please upgrade your client to a newer version",
        ),
        (
            "/v1.57/version",
            "client version 1.57 is too new. Maximum supported API version is 1.56",
        ),
    ],
)
async def test_unsupported_version_is_rejected_with_dockers_message(
    client: Client, path: str, message: str
) -> None:
    reply = await client.request("GET", path)

    assert (reply.status, reply.json()) == (400, {"message": message})


async def test_every_response_has_server_headers(client: Client) -> None:
    """The docker command learns the API version from these headers."""
    reply = await client.request("GET", "/nowhere")

    assert reply.headers["api-version"] == "1.56"
    assert reply.headers["ostype"] == "linux"
    assert reply.headers["docker-experimental"] == "false"
    assert reply.headers["server"].startswith("Skep/")


@pytest.mark.parametrize("path", ["/version", "/nowhere", "/stream"])
async def test_headers_have_dockers_spelling(client: Client, path: str) -> None:
    """Scripts look for `Api-Version` with grep."""
    reader, writer = await client.open()

    writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
    head = (await reader.readuntil(b"\r\n\r\n")).decode()
    writer.close()

    names = [line.partition(":")[0] for line in head.split("\r\n")[1:] if line]
    assert {"Api-Version", "Content-Type", "Connection"} <= set(names)
    assert names == [name.title() for name in names]


async def test_trailing_slash_is_ignored(client: Client) -> None:
    """Some clients ask for `/networks/`."""
    assert (await client.request("GET", "/v1.40/version/")).status == 200


@pytest.mark.parametrize(
    ("method", "path"), [("GET", "/nowhere"), ("PUT", "/version"), ("GET", "/v1.40/"), ("GET", "/")]
)
async def test_unknown_route_is_page_not_found(client: Client, method: str, path: str) -> None:
    reply = await client.request(method, path)

    assert (reply.status, reply.json()) == (404, {"message": "page not found"})


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("/images/a/b:1/json?size=1", ["a/b:1", True, 0]),
        ("/images/host%2Fa%3A1/json?size=false&n=5", ["host/a:1", False, 5]),
        ("/images//a/json", ["a", False, 0]),
    ],
)
async def test_names_may_contain_slashes(
    client: Client, target: str, expected: list[object]
) -> None:
    reply = await client.request("GET", target)

    assert reply.json() == expected


async def test_known_error_has_its_status(client: Client) -> None:
    reply = await client.request("GET", "/fails/known")

    assert (reply.status, reply.json()) == (404, {"message": "No such container: x"})


async def test_not_modified_has_no_body(client: Client) -> None:
    reply = await client.request("GET", "/fails/unmodified")

    assert (reply.status, reply.body) == (304, b"")


@pytest.mark.parametrize("method", ["POST", "DELETE"])
async def test_no_content_has_no_body(client: Client, method: str) -> None:
    reply = await client.request(method, "/empty")

    assert (reply.status, reply.body) == (204, b"")


async def test_unexpected_exception_is_500_and_server_continues(client: Client) -> None:
    reply = await client.request("GET", "/fails/badly")
    after = await client.request("GET", "/version")

    assert reply.status == 500
    assert "broken" in reply.json()["message"]
    assert after.status == 200


async def test_null_means_absent(client: Client) -> None:
    reply = await client.post_json("/required-body", b'{"Names":null,"Limits":{"Memory":null}}')

    assert reply.json() == {"Names": [], "Limits": {"Memory": 0}}


@pytest.mark.parametrize(
    ("content", "part"),
    [
        (b'{"Limits":{"Memory":"x"}}', "$.Limits.Memory"),
        (b'{"Names":null,"Limits":{"Memory":"x"}}', "$.Limits.Memory"),
        (b"{", "invalid JSON"),
        (b"{} {}", "unexpected content after JSON"),
        (b"{x", "invalid character 'x' looking for beginning of object key string"),
        (b'{"Names":x}', "invalid character 'x' looking for beginning of value"),
        (b'{"Names":[]', "invalid JSON: unexpected EOF"),
        (b"[" * 100_000, "invalid JSON"),
        (b'{"Names":["\xff"]}', "invalid JSON"),
        (b"[1]", "invalid JSON"),
        (b'{"Limits":{"Memory":' + b"9" * 10_000 + b"}}", "$.Limits.Memory"),
    ],
)
async def test_bad_json_is_400_with_location(client: Client, content: bytes, part: str) -> None:
    reply = await client.post_json("/required-body", content)

    assert reply.status == 400
    assert part in reply.json()["message"]


async def test_other_content_type_is_refused(client: Client) -> None:
    reply = await client.request("POST", "/required-body", b"{}", "Content-Type: text/plain\r\n")

    expected = "unsupported Content-Type header (text/plain): must be 'application/json'"
    assert (reply.status, reply.json()["message"]) == (400, expected)


async def test_missing_body_is_refused_unless_optional(client: Client) -> None:
    required = await client.request("POST", "/required-body")
    optional = await client.request("POST", "/optional-body")

    assert required.status == 400
    assert (optional.status, optional.json()["Names"]) == (200, [])


async def test_body_of_a_gigabyte_is_refused_before_it_is_read(client: Client) -> None:
    reader, writer = await client.open()

    writer.write(
        b"POST /required-body HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        b"Content-Length: 1073741824\r\n\r\n{"
    )

    assert (await reader.readline()).startswith(b"HTTP/1.1 413")
    writer.close()


async def test_chunked_body_beyond_the_limit_is_refused(client: Client) -> None:
    reader, writer = await client.open()
    writer.write(
        b"POST /required-body HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
        b"Transfer-Encoding: chunked\r\n\r\n"
    )

    for _ in range(JSON_LIMIT_BYTES // (1 << 20) + 1):
        writer.write(b"100000\r\n" + b" " * (1 << 20) + b"\r\n")
        await writer.drain()

    assert (await reader.readline()).startswith(b"HTTP/1.1 413")
    writer.close()


async def test_head_beyond_the_limit_is_refused(client: Client) -> None:
    reply = await client.request("GET", "/version", headers=f"X: {'x' * 70_000}\r\n")

    assert reply.status == 431


async def test_invalid_http_is_rejected(client: Client) -> None:
    reader, writer = await client.open()

    writer.write(b"\x16\x03\x01 hello\r\n\r\n")

    assert (await reader.read()).startswith(b"HTTP/1.1 400")
    writer.close()


async def test_idle_connections_do_not_block_requests(client: Client) -> None:
    silent = [await client.open() for _ in range(1000)]

    reply = await client.request("GET", "/version")

    assert reply.status == 200
    for _, writer in silent:
        writer.close()


async def test_path_with_dot_segments_is_redirected(client: Client) -> None:
    reply = await client.request("GET", "/v1.44/./%2E/version?a=b")

    assert (reply.status, reply.headers["location"]) == (301, "/v1.44/version?a=b")


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("OPTIONS", "/anything", 200), ("GET", "/version%0A", 404), ("GET", "/v2/version", 400)],
)
async def test_unusual_request_gets_dockers_status(
    client: Client, method: str, path: str, status: int
) -> None:
    assert (await client.request(method, path)).status == status

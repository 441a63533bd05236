"""Sessions, guards and plain requests of the loopback server."""

from __future__ import annotations

import pytest

from skep.dashboard.core.operations import MAX_BODY_BYTES
from skep.dashboard.core.responses import SECURITY_HEADERS
from tests.support.loopback_dashboard import PageClient, connect_locally

STATUS = "GET /cluster/status"


def test_code_works_once(page) -> None:
    response = page.log_in()

    assert response.status == 401
    assert "press Enter" in response.json()["message"]
    assert page.call(STATUS).status == 200


def test_cookie_is_hidden_from_scripts_and_other_sites(dashboard) -> None:
    page = PageClient(dashboard.create_login_url(""))

    cookie, *attributes = page.log_in().headers["Set-Cookie"].split("; ")

    assert cookie.startswith(f"skep-session-{page.port}=")
    assert attributes == ["Path=/dashboard/", "HttpOnly", "SameSite=Strict"]


def test_session_is_described_without_the_daemon(page, scripted_daemon) -> None:
    session = page.request("GET /dashboard/session").json()

    assert session == {"Mode": "loopback", "Name": "prod", "IsLoggedIn": True, "Providers": []}
    assert scripted_daemon.requests == []


@pytest.mark.parametrize("half", ["cookie", "key"])
@pytest.mark.parametrize("is_missing", [True, False])
def test_session_needs_both_halves(half, is_missing, page, dashboard, scripted_daemon) -> None:
    other = PageClient(dashboard.create_login_url(""))
    other.log_in()

    setattr(page, half, "" if is_missing else getattr(other, half))

    assert page.call(STATUS).status == 401
    assert not page.request("GET /dashboard/session").json()["IsLoggedIn"]
    with page.open_stream("/exec/1/start") as stream:
        assert stream.read_status()["Status"] == 401
    assert scripted_daemon.requests == []


def test_cookies_of_other_ports_do_not_hide_the_session(page) -> None:
    page.cookie = f'a="\xff; skep-session-{page.port}=other; {page.cookie}; b'

    assert page.call(STATUS).status == 200


def test_logout_ends_only_its_session(page, dashboard) -> None:
    other = PageClient(dashboard.create_login_url(""))
    other.log_in()

    response = page.request("DELETE /dashboard/session")

    assert response.status == 204
    assert "Max-Age=0" in response.headers["Set-Cookie"]
    assert (page.call(STATUS).status, other.call(STATUS).status) == (401, 200)


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://other.test"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "same-site"},
        {"Sec-Fetch-Site": "cross-site"},
        {"Host": "other.test", "Origin": "http://other.test"},
        {"Host": "127.0.0.1.other.test", "Origin": "http://127.0.0.1.other.test"},
    ],
)
def test_other_site_is_refused_even_with_a_session(headers, page, scripted_daemon) -> None:
    for method in ("GET", "POST", "DELETE"):
        assert page.request(f"{method} /dashboard/session", **headers).status == 403
    for method in ("POST", "OPTIONS"):
        assert page.call(f"{method} /nodes/a/drain", **headers).status == 403
    with page.open_stream("/exec/1/start", **headers) as stream:
        assert stream.handshake.status_code == 403
    assert scripted_daemon.requests == []


def test_other_site_may_link_to_a_page(page) -> None:
    response = page.request("GET /dashboard/nodes", Cookie="", **{"Sec-Fetch-Site": "cross-site"})

    assert (response.status, response.headers.get_content_type()) == (200, "text/html")


def test_forwarded_port_is_accepted(page) -> None:
    assert page.call(STATUS, Host="localhost:9", Origin="http://localhost:9").status == 200


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("GET /", 302),
        ("GET /dashboard", 302),
        ("HEAD /dashboard/assets/unknown.js", 404),
        ("GET /cluster/status", 404),
        ("POST /dashboard/session/provider", 404),
        ("GET /dashboard/api/swarm/unlockkey", 403),
        ("POST /dashboard/api/exec/1/start", 400),
    ],
)
def test_other_requests_never_reach_the_daemon(line, status, page, scripted_daemon) -> None:
    response = page.request(line)

    assert (response.status, scripted_daemon.requests) == (status, [])
    assert set(SECURITY_HEADERS) <= set(response.headers.items())


def test_only_status_body_and_retry_after_are_passed_on(page, scripted_daemon) -> None:
    received = {}

    def refuse(handler) -> None:
        received.update(handler.headers)
        handler.wfile.write(
            b"HTTP/1.1 503 \r\nRetry-After: 9\r\nSet-Cookie: a=b\r\n"
            b"Content-Type: text/html\r\n\r\n{}"
        )

    scripted_daemon.responses["/nodes/a/drain"] = refuse

    response = page.call("POST /nodes/a/drain?a=%20", [1], Authorization="Bearer other")

    assert scripted_daemon.requests == ["POST /nodes/a/drain?a=%20"]
    assert (received["Authorization"], received["Content-Length"]) == ("Bearer own", "3")
    assert received.keys().isdisjoint({"Cookie", "Origin", "Skep-Session-Key"})
    assert (response.status, response.body) == (503, b"{}")
    assert dict(response.headers) == {
        **dict(SECURITY_HEADERS),
        "Content-Type": "application/json",
        "Cache-Control": "no-store",
        "Retry-After": "9",
        "Content-Length": "2",
    }


@pytest.mark.parametrize(
    "body", [b"", b'{"Token": 1}', b'{"Token": "\xff"}', b'{"a":' + b"[" * 30_000], ids=len
)
def test_invalid_login_is_refused(body, page) -> None:
    assert page.request("POST /dashboard/session", body).status == 400


def test_large_body_is_refused(page) -> None:
    response = page.call("POST /nodes/a/drain", bytes(2 * MAX_BODY_BYTES))

    assert "larger than" in response.json()["message"]


def test_connection_serves_requests_until_one_is_invalid(page) -> None:
    request = b"GET / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nabc"
    with connect_locally(page.port) as sock, sock.makefile("rb") as responses:
        sock.sendall(request * 2 + b"nonsense\r\n\r\n")

        statuses = [line.split()[1] for line in responses if line.startswith(b"HTTP/")]

    assert statuses == [b"302", b"302", b"400"]

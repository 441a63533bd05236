"""The dashboard of two standalone managers: sessions, guards, and single sign-on."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest

from skep.api.access.failures import BURST
from tests.integration.managers.login_site import POLICY, Site, create_site
from tests.oidc import browser
from tests.oidc.servers import PersonProvider, ThinTokenProvider, run_issuer
from tests.support.browser import CHROMIUM, launch_chromium
from tests.support.certificates import create_context
from tests.support.hosted_dashboard import PageClient
from tests.support.waiting import wait_until

WHOAMI = "api/access/whoami"
EVENTS = "api/cluster/event-stream"


def get_host(site: Site) -> str:
    """Return the address in the browser. The provider refuses HTTPS redirects to 127.0.0.1."""
    return f"skep.localhost:{site.port}"


def start(site: Site, sites: list[Site]) -> None:
    peers = [f"--peer={peer.manager.address}" for peer in sites]
    token = f"--join-token-file={site.directory}/token"
    assert site.manager.start(*peers, token, *site.flags, "--dashboard")["ready"]


@pytest.fixture(scope="module")
def sites(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Site]]:
    leader, follower = sites = [create_site(tmp_path_factory.mktemp("site")) for _ in range(2)]
    request = leader.manager.request
    try:
        start(leader, [leader])
        wait_until(lambda: request("POST", "/cluster/access", POLICY).status == 200)
        assert request("POST", "/cluster/access/users", {"Name": "alice"}).status == 201
        token = request("GET", "/swarm").json()["JoinTokens"]["Manager"]
        (follower.directory / "token").write_text(token)
        start(follower, sites)
        wait_until(lambda: follower.manager.request("GET", "/nodes").status == 200)
        yield sites
    finally:
        for site in sites:
            site.manager.kill()


@pytest.fixture(scope="module")
def site(sites: list[Site]) -> Site:
    """Provide the follower."""
    return sites[1]


@pytest.fixture(scope="module")
def corp(site: Site) -> Iterator[PersonProvider]:
    kind = partial(
        ThinTokenProvider, redirect_uris=[f"https://{get_host(site)}/dashboard/callback"]
    )
    with run_issuer(kind) as corp:
        corp.set_account("bob", ["ops"])
        corp.set_account("eve")
        provider = {"Name": "corp", "Issuer": corp.issuer, "CA": corp.ca.read_text()}
        policy = {
            "Providers": [{**provider, "ClientID": "skep", "Scopes": ["profile", "groups"]}],
            "Grants": [*POLICY["Grants"], {"Group": "corp:ops", "Role": "viewer", "Scope": "*"}],
        }
        assert site.manager.request("POST", "/cluster/access", policy).status == 200
        yield corp


def open_page(site: Site, source: str = "127.0.0.1") -> PageClient:
    connect = partial(socket.create_connection, ("127.0.0.1", site.port), 60, (source, 0))
    context = create_context(site.directory / "ca.pem")
    return PageClient(get_host(site), connect, context)


@pytest.fixture
def page(site: Site) -> PageClient:
    """Provide a browser in which alice has logged in."""
    page = open_page(site)
    assert page.log_in(Token=site.create_token(OneTime=True)).status == 200
    return page


def test_cookie_is_hidden_from_scripts_and_other_sites(site: Site) -> None:
    response = open_page(site).log_in(Token=f" {site.create_token()}\n")

    assert {"HttpOnly", "Secure", "SameSite=Strict"} < {*response.headers["Set-Cookie"].split("; ")}
    assert response.headers["Cache-Control"] == "no-store"


def test_session_needs_both_halves_and_ignores_a_bearer_token(site: Site, page) -> None:
    bearer = f"Bearer {site.create_token()}"

    assert page.request("GET", WHOAMI).json()["User"] == "alice"
    for half in (replace(page, key=""), replace(page, cookie="")):
        assert half.request("GET", WHOAMI, Authorization=bearer).status == 401
        assert half.request("GET", "session").json()["IsLoggedIn"] is False
        with half.open_stream(EVENTS) as stream:
            assert stream.status["Status"] == 401


def test_session_gives_nothing_on_the_rest_of_the_port(page: PageClient) -> None:
    assert "web pages are refused" in page.request("GET", "/nodes").message
    assert page.request("GET", "/nodes", Origin="").status == 401
    assert "not available through the dashboard" in page.request("GET", "api/nodes").message


def test_other_origin_is_refused_even_with_a_session(page: PageClient) -> None:
    requests = [("GET", WHOAMI), ("POST", "session"), ("DELETE", "session")]

    statuses = [page.request(*line, Origin="https://127.0.0.1:1").status for line in requests]

    with page.open_stream(EVENTS, Origin="https://127.0.0.1:1") as stream:
        assert (statuses, stream.status) == ([403] * 3, {"Handshake": 403})


def test_only_a_browser_is_redirected_from_the_root(page: PageClient) -> None:
    assert page.request("GET", "/", Accept="text/html").headers["Location"] == "/dashboard/"
    assert page.request("GET", "/", Origin="").status == 404


def test_logout_at_another_manager_ends_the_session_and_its_streams(sites, page) -> None:
    balanced = replace(open_page(sites[0]), host=page.host, cookie=page.cookie, key=page.key)
    with page.open_stream(EVENTS) as stream:
        response = balanced.request("DELETE", "session")

        assert (stream.status, stream.wait_closed()) == ({"Status": 200}, 1011)
    assert (response.status, "Max-Age=0" in response.headers["Set-Cookie"]) == (204, True)
    assert page.request("GET", WHOAMI).status == 401
    assert page.request("GET", "session").json()["IsLoggedIn"] is False
    assert page.request("DELETE", "session").status == 204


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("session", None, 400),
        ("session", {}, 400),
        ("session", {"Token": 1}, 400),
        ("session", {"Token": "\ud800"}, 400),
        ("session", {"Token": "x" * 40_000}, 413),
        ("session", {"Flow": "[]"}, 400),
        ("session/provider", {"Provider": "unknown"}, 404),
    ],
)
def test_invalid_login_gets_a_message(site: Site, path: str, body: object, status: int) -> None:
    response = open_page(site).request("POST", path, body)

    assert (response.status, bool(response.message)) == (status, True)


def test_failed_logins_are_limited_by_the_browsers_address(site: Site) -> None:
    page = open_page(site, "127.0.0.2")

    responses = (page.log_in(Token="skep_0") for _ in range(10 * BURST))
    limited = next(response for response in responses if response.status != 401)

    assert (limited.status, limited.headers["Retry-After"].isdecimal()) == (429, True)
    assert open_page(site, "127.0.0.3").log_in(Token="skep_0").status == 401


def sign_on(site: Site, corp: PersonProvider, account: str) -> dict[str, str]:
    """Go through the provider's pages; return the proof for a login."""
    flow = open_page(site).request("POST", "session/provider", {"Provider": "corp"}).json()
    url = browser.find_redirect(str(corp.ca), account, flow["URL"], f"https://{get_host(site)}/")
    return {"Flow": flow["Flow"], "Callback": urlsplit(url).query}


def test_single_sign_on_ends_at_any_manager_and_only_once(sites, site: Site, corp) -> None:
    page, proof = replace(open_page(sites[0]), host=get_host(site)), sign_on(site, corp, "bob")

    assert page.log_in(**proof).status == 200

    assert page.request("GET", WHOAMI).json()["User"] == "corp:bob"
    assert "invalid_grant" in page.log_in(**proof).message


def test_callback_must_belong_to_the_flow(site: Site, corp: PersonProvider) -> None:
    proofs = [sign_on(site, corp, "bob") for _ in range(2)]
    own, other = (dict(parse_qsl(proof["Callback"])) for proof in proofs)
    callbacks = {
        "another login": other,
        "invalid_grant": own | {"code": other["code"]},
        "another provider": own | {"iss": "https://127.0.0.1:1"},
        "access_denied": {"state": own["state"], "error": "access_denied"},
    }

    for reason, callback in callbacks.items():
        response = open_page(site).log_in(Flow=proofs[0]["Flow"], Callback=urlencode(callback))
        assert (response.status, reason in response.message) == (401, True)


def test_person_without_a_grant_is_refused(site: Site, corp: PersonProvider) -> None:
    response = open_page(site).log_in(**sign_on(site, corp, "eve"))

    assert (response.status, "corp:eve has no grant" in response.message) == (403, True)


@pytest.mark.skipif(CHROMIUM is None, reason="needs chromium")
def test_single_sign_on_in_chromium_returns_to_the_shared_page(site: Site, corp) -> None:
    address = f"https://{get_host(site)}/dashboard/nodes"
    with launch_chromium() as chromium:
        tab = chromium.new_page(ignore_https_errors=True)
        tab.set_default_timeout(60_000)
        # The provider's pages import a font from the internet.
        tab.route(lambda url: "fonts." in urlsplit(url).netloc, lambda route: route.abort())
        tab.goto(address)

        tab.get_by_role("button", name="Log in with corp").click()
        tab.locator("[name=login]").fill("bob")
        tab.locator("[name=password]").fill("bob")
        tab.get_by_role("button", name="Sign-in").click()
        tab.get_by_role("button", name="Continue").click()

        tab.get_by_text("corp:bob").wait_for()
        assert (tab.url, tab.evaluate("document.cookie")) == (address, "")
        tab.get_by_role("button", name="Log out").click()
        tab.get_by_label("Token").wait_for()
        assert tab.context.cookies(address) == []


def test_session_outlasts_a_lost_quorum_and_a_restart(sites, site: Site, page) -> None:
    balanced = replace(open_page(sites[0]), host=page.host, cookie=page.cookie, key=page.key)
    status = balanced.request("GET", "session").json()

    site.manager.kill()
    try:
        assert balanced.request("GET", "session").json() == status | {"IsLoggedIn": True}
    finally:
        start(site, sites)
        wait_until(lambda: site.manager.request("GET", "/nodes").status == 200)

    assert page.request("GET", WHOAMI).json()["User"] == "alice"

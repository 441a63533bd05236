"""The client's flows against real providers, whose tokens the manager's code then verifies."""

from __future__ import annotations

import os
import re
import socket
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
from msgspec.structs import replace

from manager.access.oidc.core.claims import derive_user, merge_userinfo, verify_access_token
from manager.access.oidc.core.providers import describe_provider
from manager.access.oidc.core.tokens import verify_nonce
from manager.access.oidc.id_token_verifier import create_verifier
from skep.api.errors import SkepError
from skep.api.oidc.discovery import ProviderUnavailable, derive_nonce
from skep.api.types.auth.logins import CertificateRequest
from skep.api.types.auth.providers import Provider
from skep.client.oidc.id_token import IdTokenOptions, prepare_login
from skep.process.clock import SystemClock
from tests.oidc.browser import log_in
from tests.oidc.keycloak import Keycloak
from tests.oidc.servers import IssuerServer, PersonProvider, ThinTokenProvider, run_issuer
from tests.support.waiting import wait_until

REQUEST = CertificateRequest(CSR="a signing request")
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
_NEEDS_KEYCLOAK = (
    pytest.mark.skipif(not os.environ.get("SKEP_KEYCLOAK"), reason="slow: make test-keycloak"),
    pytest.mark.timeout(600),
)


@pytest.fixture(
    scope="module", params=[ThinTokenProvider, pytest.param(Keycloak, marks=_NEEDS_KEYCLOAK)]
)
def server(request: pytest.FixtureRequest) -> Iterator[IssuerServer]:
    with run_issuer(request.param) as server:
        if isinstance(server, PersonProvider):
            server.set_account("alice", ["/teams/shop"])
        yield server


@pytest.fixture
def provider(server: IssuerServer) -> Provider:
    scopes = ["profile", "groups"] if isinstance(server, PersonProvider) else []
    ca = server.ca.read_text()
    return Provider(Name="corp", Issuer=server.issuer, CA=ca, ClientID="skep", Scopes=scopes)


class Terminal:
    """Runs the client's side of a login in a thread, and reads the address that it prints."""

    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self._capsys = capsys
        self._text = ""

    def start(self, provider: Provider, flow: str) -> str:
        """Start a login; return the address that the user must open."""
        providers, options = [describe_provider(provider)], IdTokenOptions(flow=flow)
        self.login = ThreadPoolExecutor(1).submit(prepare_login, providers, options, REQUEST)
        wait_until(lambda: self._find_url() or (self.login.done() and self.login.result()), "a URL")
        return self._find_url()

    def _find_url(self) -> str:
        self._text += self._capsys.readouterr().err
        match = re.search(r"(https://\S+)\n", self._text)
        return match[1] if match else ""


@pytest.fixture
def terminal(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Terminal:
    for name in ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    return Terminal(capsys)


def redirect(url: str, **response: str) -> None:
    """Return to the client as a browser would, by default with the state in the address."""
    request = dict(parse_qsl(urlsplit(url).query))
    query = urlencode({"state": request["state"], **response})
    _OPENER.open(f"{request['redirect_uri']}?{query}", timeout=30).close()


@pytest.mark.parametrize("flow", ["browser", "device"])
async def test_flow_yields_a_token_that_managers_accept(
    server: IssuerServer, provider: Provider, terminal: Terminal, flow: str
) -> None:
    log_in(str(server.ca), "alice", terminal.start(provider, flow))
    login = terminal.login.result(60)

    verifier = create_verifier(SystemClock())
    token = await verifier.verify(login.IDToken, provider)
    verify_nonce(token, derive_nonce(REQUEST.CSR), is_required=login.HasNonce)
    userinfo = {}
    if login.AccessToken:
        verify_access_token(token.claims, login.AccessToken)
        userinfo = await verifier.fetch_userinfo(login.AccessToken, provider)
    user = derive_user(provider, merge_userinfo(token.claims, userinfo))

    assert (user.name, user.groups) == ("corp:alice", ["corp:/teams/shop"])
    assert login.HasNonce == (flow == "browser")
    assert bool(login.AccessToken) == ("groups" not in token.claims)


def test_wrong_state_and_idle_connection_do_not_end_the_login(
    server: IssuerServer, provider: Provider, terminal: Terminal
) -> None:
    url = terminal.start(provider, "browser")
    port = urlsplit(dict(parse_qsl(urlsplit(url).query))["redirect_uri"]).port

    with socket.create_connection(("127.0.0.1", port)):
        with pytest.raises(HTTPError, match="400"):
            redirect(url, code="other", state="öther")
        assert "You can close this page" in log_in(str(server.ca), "alice", url)

    assert terminal.login.result(60).IDToken


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ({"error": "access_denied", "error_description": "No\x1b"}, r"No \(access_denied\)"),
        ({"code": "unknown"}, "refused the login: .*invalid_grant"),
        ({"code": "any", "iss": "https://other.example.com"}, "from another provider"),
    ],
)
def test_failed_redirect_ends_the_login_with_the_reason(
    provider: Provider, terminal: Terminal, response: dict, message: str
) -> None:
    redirect(terminal.start(provider, "browser"), **response)

    with pytest.raises(SkepError, match=message):
        terminal.login.result(60)


def test_unknown_client_and_busy_port_are_reported(provider: Provider, terminal: Terminal) -> None:
    with pytest.raises(SkepError, match=r"refused the login: .*_client"):
        terminal.start(replace(provider, ClientID="other"), "device")
    with socket.create_server(("127.0.0.1", 0)) as busy:
        uri = f"http://localhost:{busy.getsockname()[1]}"
        with pytest.raises(SkepError, match=f"cannot listen at {uri}"):
            terminal.start(replace(provider, RedirectURI=uri), "browser")


async def test_neither_side_accepts_an_untrusted_certificate(
    provider: Provider, terminal: Terminal
) -> None:
    provider = replace(provider, CA="")

    with pytest.raises(ProviderUnavailable, match="certificate verify failed"):
        terminal.start(provider, "device")
    with pytest.raises(ProviderUnavailable, match="its certificate is not trusted"):
        await create_verifier(SystemClock()).verify("token", provider)

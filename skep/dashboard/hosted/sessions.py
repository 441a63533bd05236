"""The routes of /dashboard/session: inspect, log in and log out."""

from __future__ import annotations

import re
import secrets
import socket
import time
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, SkepError
from skep.api.types.auth.access import WhoAmI
from skep.api.types.auth.logins import AccessChangeResponse, SessionRequest, TokenResponse
from skep.dashboard.core.guards import RequestHeaders
from skep.dashboard.core.responses import (
    DashboardResponse,
    render_error,
    render_json,
    render_no_content,
)
from skep.dashboard.core.routes import ROOT
from skep.dashboard.core.sessions import (
    PAD_BYTES,
    SessionCookie,
    SessionCreateRequest,
    SessionCreateResponse,
    SessionStatus,
    decode_login,
    join_token,
    read_session_key,
    split_token,
)
from skep.dashboard.hosted.local_api import LocalApi
from skep.dashboard.hosted.single_sign_on import FlowCreateRequest, SingleSignOn

_HOST: Final = re.compile(r"(?:[\w.-]{1,254}|\[[0-9a-fA-F:.]{2,45}\])(?::(\d{1,5}))?", re.ASCII)
_HTTPS_PORT: Final = 443
_UNKNOWN_TOKEN_STATUSES: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.TOO_MANY_REQUESTS)


class BrowserSession:
    """The browser session that a request belongs to. Errors: the same as for `LocalApi`."""

    def __init__(self, api: LocalApi, headers: RequestHeaders, sign_on: SingleSignOn) -> None:
        # Behind a proxy, only the Host header has the address that the browser uses.
        if (host := _HOST.fullmatch(headers.get("host", ""))) is None:
            raise InvalidArgument("the Host header is missing or invalid")
        self._api = api
        self._headers = headers
        self._sign_on = sign_on
        self._cookie = SessionCookie(int(host[1] or _HTTPS_PORT), is_tls=True)
        self._redirect_uri = f"https://{host[0]}{ROOT}callback"

    def get_user_api(self) -> LocalApi:
        """Return an API client that uses the session's token. Errors: NoDashboardSession."""
        token = join_token(self._cookie.read(self._headers), read_session_key(self._headers))
        return self._api.with_token(token)

    async def inspect(self) -> DashboardResponse:
        """Report whether the browser is logged in, and how it can log in."""
        is_logged_in = True
        try:
            await self.get_user_api().call("WhoAmI", WhoAmI)
        except SkepError as error:
            is_logged_in = error.http not in _UNKNOWN_TOKEN_STATUSES
        providers = await self._sign_on.list_names(self._api)
        return render_json(SessionStatus("hosted", socket.gethostname(), is_logged_in, providers))

    async def begin_sign_on(self, body: bytes) -> DashboardResponse:
        """Start a single sign-on login with an identity provider."""
        name = decode_login(body, FlowCreateRequest).provider
        return render_json(await self._sign_on.begin(self._api, name, self._redirect_uri))

    async def log_in(self, body: bytes) -> DashboardResponse:
        """Exchange a token, or the result of single sign-on, for a session cookie and key."""
        session = await self._create(decode_login(body, SessionCreateRequest))
        # The leader does not wait for standalone managers (which have no engine) to apply the new
        # session. Perform a read, which forces this manager to catch up.
        with suppress(SkepError):
            await self._api.call("LoginProviderList", object)
        cookie, key = split_token(session.Token, secrets.token_bytes(PAD_BYTES))
        header = self._cookie.set(cookie, session.Expires - int(time.time()))
        return render_json(SessionCreateResponse(key), header)

    async def log_out(self) -> DashboardResponse:
        """Revoke the session. Delete the cookie even if the revocation fails."""
        response = render_no_content()
        try:
            await self.get_user_api().call("Logout", AccessChangeResponse)
        except SkepError as error:
            if error.http != HTTPStatus.UNAUTHORIZED:
                response = render_error(error)
        return replace(response, headers=(*response.headers, self._cookie.delete()))

    async def _create(self, request: SessionCreateRequest) -> TokenResponse:
        if request.flow:
            login = await self._sign_on.finish(self._api, request, self._redirect_uri)
            return await self._api.call("IdTokenSessionLogin", TokenResponse, login)
        if not (token := request.token.strip()):
            raise InvalidArgument("a login needs a token: ask an administrator for one")
        return await self._api.call("SessionLogin", TokenResponse, SessionRequest(Token=token))

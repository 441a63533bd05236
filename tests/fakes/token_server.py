"""A fake registry that requires bearer tokens, and its token server, on one loopback port."""

from __future__ import annotations

import base64
import hashlib
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from aiohttp import web


@dataclass
class TokenRegistry:
    """Serves `responses` by path, and records `requests` as (path and query, Authorization).

    `failures` are sent first, once each.
    """

    user: str
    password: str
    responses: Mapping[str, web.Response | str | bytes] = field(default_factory=dict)
    content_types: Mapping[str, str] = field(default_factory=dict)
    links: Mapping[str, str] = field(default_factory=dict)
    requests: list[tuple[str, str]] = field(default_factory=list)
    failures: dict[str, list[web.Response]] = field(default_factory=dict)
    allows_anonymous: bool = False
    hides_private: bool = False
    has_quota: bool = True
    realm: str = ""
    host: str = ""
    proxy_authorization: str = ""

    async def handle(self, request: web.Request) -> web.StreamResponse:
        """Handle one request."""
        authorization = request.headers.get("Authorization", "")
        self.requests.append((request.path_qs, authorization))
        self.proxy_authorization = request.headers.get("Proxy-Authorization", "")
        if self.failures.get(request.path):
            return self.failures[request.path].pop(0)
        if not self.has_quota and request.method == "GET" and "/manifests/" in request.path:
            return web.json_response({"errors": [{"code": "TOOMANYREQUESTS"}]}, status=429)
        return await self._respond(request, authorization)

    async def _respond(self, request: web.Request, authorization: str) -> web.StreamResponse:
        if request.path == "/token":
            return await self._token(request, authorization)
        is_open = self.allows_anonymous or request.path.startswith("/elsewhere")
        if not is_open and authorization != "Bearer good":
            if self.hides_private and request.path != "/v2/":
                return web.Response(status=404)
            realm = self.realm or f"http://{self.host}/token"
            challenge = f'Bearer realm="{realm}",service="test",scope="repository:x:pull"'
            return web.Response(status=401, headers={"WWW-Authenticate": challenge})
        content = self.responses.get(request.path_qs, self.responses.get(request.path))
        if isinstance(content, str):
            return web.Response(status=307, headers={"Location": content})
        if isinstance(content, bytes):
            kind = self.content_types.get(request.path, "application/octet-stream")
            link = self.links.get(request.path_qs)
            headers = {"Link": f'<{link}>; rel="next"'} if link else {}
            headers["Docker-Content-Digest"] = f"sha256:{hashlib.sha256(content).hexdigest()}"
            return web.Response(body=content, content_type=kind, headers=headers)
        return web.Response(status=200 if request.path == "/v2/" else 404)

    async def _token(self, request: web.Request, authorization: str) -> web.Response:
        pair = base64.b64encode(f"{self.user}:{self.password}".encode()).decode()
        by_refresh = request.method == "POST" and (await request.post())["refresh_token"] == "kept"
        if not by_refresh and authorization != f"Basic {pair}":
            return web.json_response({"details": "no"}, status=401)
        body = {"token": "good", "expires_in": 300}
        if "offline_token" in request.query:
            body["refresh_token"] = "kept"
        return web.json_response(body)


@asynccontextmanager
async def serve_tokens(
    user: str, password: str, tls: ssl.SSLContext | None = None
) -> AsyncIterator[TokenRegistry]:
    """Serve on a free loopback port while the block runs."""
    registry = TokenRegistry(user, password)
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", registry.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls)
    await site.start()
    registry.host = f"127.0.0.1:{runner.addresses[0][1]}"
    try:
        yield registry
    finally:
        await runner.cleanup()

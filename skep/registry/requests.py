"""Send requests to registries: choose the endpoint, authenticate, and follow redirects."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping, Set
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import urljoin, urlsplit

from skep.api.errors import Forbidden, NotFound, SkepError
from skep.api.outbound.core.senders import OutboundResponse, describe_foreign, is_foreign
from skep.api.outbound.timeouts import READ_TIMEOUT_S
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.process.ttl_cache import TtlCache
from skep.registry.authorizer import Authorizer
from skep.registry.core.auth import is_local_host
from skep.registry.core.endpoints import RegistryEndpoint
from skep.registry.core.errors import (
    VERSION_HEADER,
    ForeignResponse,
    NoCredentials,
    RegistryBusy,
    RegistryRefused,
    RegistryUnauthorized,
    RegistryUnreachable,
    TooManyRequests,
    has_error_code,
    is_registry_ping,
    push_error,
    registry_error,
)
from skep.registry.credentials import has_credentials
from skep.registry.hosts import RegistryHosts
from skep.registry.port import LiveRegistrySettings
from skep.registry.retry import with_retry_after
from skep.registry.session import RegistrySession, read_body_prefix, translate_errors

if TYPE_CHECKING:
    import aiohttp

_MAX_ERROR_BODY_BYTES = 64 << 10
_MAX_REDIRECTS = 5
_CHALLENGES_TTL_S = 300
_SUCCESS_STATUSES: Set[int] = frozenset({HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT})
_REDIRECTS_FOR_ANY_METHOD = {HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PERMANENT_REDIRECT}
_REDIRECTS_FOR_READS = {HTTPStatus.MOVED_PERMANENTLY, HTTPStatus.FOUND, HTTPStatus.SEE_OTHER}


@dataclass(frozen=True, slots=True)
class RegistryRequest:
    """One request to a registry.

    `target` is a path relative to the repository, or an absolute URL from an earlier response.
    `expected` are the status codes that count as success. `content` returns the body, and is called
    again for each attempt. `read_timeout_s` limits the wait for the response.
    """

    method: str
    target: str
    scope: str
    expected: Set[int]
    headers: Mapping[str, str] = field(default_factory=dict)
    content: Callable[[], bytes | AsyncIterator[bytes]] | None = None
    read_timeout_s: float | None = READ_TIMEOUT_S


class RegistryRequests:
    """Sends authenticated requests. It must be created while the event loop is running."""

    def __init__(self, settings: LiveRegistrySettings) -> None:
        self.session = RegistrySession()
        self.hosts = RegistryHosts(settings, self.session.addresses)
        self.authorizer = Authorizer(self.session)
        self._challenges: TtlCache[RegistryEndpoint, list[str]] = TtlCache(_CHALLENGES_TTL_S)

    @asynccontextmanager
    async def get(
        self,
        reference: Reference,
        path: str,
        auth: AuthConfig | None,
        headers: Mapping[str, str],
        absent: Set[int] = frozenset(),
        *,
        method: str = "GET",
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Try each endpoint; yield the first successful response, or raise the last error.

        The status codes in `absent` count as success, except from a mirror.
        """
        failure: SkepError | None = None
        scope = f"repository:{reference.path}:pull"
        for endpoint in await self.hosts.get_endpoints(reference.domain):
            expected = _SUCCESS_STATUSES if endpoint.is_mirror else _SUCCESS_STATUSES | absent
            request = RegistryRequest(method, path, scope, expected, headers)
            try:
                response = await self._read(endpoint, reference, request, auth)
            except RegistryUnreachable as error:
                self.hosts.record_failure(reference.domain, endpoint, error.message)
                failure = _select_error(failure, error, path)
                continue
            except SkepError as error:
                if not endpoint.is_mirror:
                    raise
                if isinstance(error, RegistryBusy):
                    self.hosts.record_failure(reference.domain, endpoint, error.message)
                failure = error
                continue
            self.hosts.record_success(reference.domain, endpoint)
            try:
                with translate_errors(str(response.url)):
                    yield response
            except RegistryUnreachable as error:
                self.hosts.record_failure(reference.domain, endpoint, error.message)
                raise
            finally:
                response.release() if response.content.at_eof() else response.close()
            return
        assert failure is not None
        raise failure

    @asynccontextmanager
    async def write(
        self, reference: Reference, request: RegistryRequest, auth: AuthConfig | None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a request to the registry itself, never to a mirror, and yield the response.

        Errors:  RegistryUnreachable; for an unexpected status, the errors of `push_error`.
        """
        endpoint = await self._select_push_endpoint(reference.domain)
        url = urljoin(f"{endpoint.url}/v2/{reference.path}/", request.target)
        if request.target.startswith(("http:", "https:")):
            _check_redirect(url, endpoint)
        try:
            response = await self._send(endpoint, url, request, auth)
        except RegistryUnreachable as error:
            self.hosts.record_failure(reference.domain, endpoint, error.message)
            raise
        try:
            with translate_errors(url):
                if response.status not in request.expected:
                    body = await read_body_prefix(response, _MAX_ERROR_BODY_BYTES)
                    await self._check_from_registry(endpoint, url, response, body)
                    raise with_retry_after(push_error(response.status, url, body), response)
                yield response
        finally:
            response.release() if response.content.at_eof() else response.close()

    async def _select_push_endpoint(self, domain: str) -> RegistryEndpoint:
        """Return the registry's first reachable endpoint."""
        failure: SkepError | None = None
        for endpoint in await self.hosts.get_endpoints(domain, mirrors=False):
            try:
                if not self.hosts.is_last_working(domain, endpoint):
                    await self._fetch_challenges(endpoint)
            except RegistryUnreachable as error:
                failure = error
                continue
            self.hosts.record_success(domain, endpoint)
            return endpoint
        assert failure is not None
        raise failure

    async def _read(
        self,
        endpoint: RegistryEndpoint,
        reference: Reference,
        request: RegistryRequest,
        auth: AuthConfig | None,
    ) -> aiohttp.ClientResponse:
        """Send a read to an endpoint; return a response with an expected status."""
        url = f"{endpoint.url}/v2/{reference.path}/{request.target}"
        response = await self._send(endpoint, url, request, None if endpoint.is_mirror else auth)
        # A registry may give a blob any media type, but only a proxy answers other paths with HTML.
        is_html = response.content_type == "text/html" and not request.target.startswith("blobs/")
        if response.status in _SUCCESS_STATUSES and not is_html:
            return response
        try:
            with translate_errors(url):
                body = await read_body_prefix(response, _MAX_ERROR_BODY_BYTES)
        finally:
            response.close()
        await self._check_from_registry(endpoint, url, response, body)
        if response.status in request.expected:
            return response
        raise with_retry_after(registry_error(reference, response.status, url, body), response)

    async def _check_from_registry(
        self, endpoint: RegistryEndpoint, url: str, response: aiohttp.ClientResponse, body: bytes
    ) -> None:
        """Reject a response not sent by the registry. Errors: RegistryBusy, RegistryUnreachable.

        Some registries do not use the specification's JSON error format. Such an error is
        attributed to the registry if a ping of `/v2/` reaches the registry.
        """
        if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return  # an outage, regardless of the sender
        received = OutboundResponse(response.status, response.headers, body)
        is_from_registry = response.status not in _SUCCESS_STATUSES and (
            has_error_code(body)
            or VERSION_HEADER in response.headers
            or await self._is_registry_reachable(endpoint)
        )
        if not is_foreign(received, has_own_format=is_from_registry):
            return
        error = ForeignResponse(url, describe_foreign(received))
        is_rate_limited = response.status == HTTPStatus.TOO_MANY_REQUESTS
        raise with_retry_after(
            TooManyRequests(error.message) if is_rate_limited else error, response
        )

    async def _is_registry_reachable(self, endpoint: RegistryEndpoint) -> bool:
        url = f"{endpoint.url}/v2/"
        probe = RegistryRequest("GET", url, "", _SUCCESS_STATUSES)
        async with await self._follow_redirects(endpoint, url, probe, None) as response:
            with translate_errors(url):
                body = await read_body_prefix(response, _MAX_ERROR_BODY_BYTES)
        return is_registry_ping(OutboundResponse(response.status, response.headers, body))

    async def _send(
        self,
        endpoint: RegistryEndpoint,
        url: str,
        request: RegistryRequest,
        auth: AuthConfig | None,
    ) -> aiohttp.ClientResponse:
        """Send a request. If the registry itself responds with 401, authenticate and retry once."""
        is_same_origin = endpoint.is_same_origin(url)
        initial_header = (
            await self._get_initial_authorization(endpoint, request.scope, auth)
            if is_same_origin
            else None
        )
        response = await self._follow_redirects(endpoint, url, request, initial_header)
        is_challenged = response.status == HTTPStatus.UNAUTHORIZED
        if not is_challenged or not endpoint.is_same_origin(str(response.url)):
            return response
        response.close()
        challenges = response.headers.getall("WWW-Authenticate", [])
        header = await self.authorizer.authorize(endpoint, request.scope, auth, challenges, url)
        if header == initial_header:
            raise RegistryUnauthorized("unauthorized: authentication required")
        return await self._follow_redirects(endpoint, url, request, header)

    async def _get_initial_authorization(
        self, endpoint: RegistryEndpoint, scope: str, auth: AuthConfig | None
    ) -> str | None:
        """Return the Authorization header for the first attempt, or None to send no header.

        A registry that allows anonymous access may report a private repository as missing instead
        of sending a challenge. So the challenge is fetched from `/v2/` in advance, and the first
        request already carries credentials.
        """
        cached = self.authorizer.cached_header(endpoint, scope, auth)
        if cached or not has_credentials(auth):
            return cached
        challenges = self._challenges.get(endpoint)
        if challenges is None:
            challenges = await self._fetch_challenges(endpoint)
        if not challenges:
            return None
        try:
            return await self.authorizer.authorize(endpoint, scope, auth, challenges, endpoint.url)
        except NoCredentials:
            return None

    async def _fetch_challenges(self, endpoint: RegistryEndpoint) -> list[str]:
        """Request a registry's challenges; [] if it allows anonymous access.

        Errors:  RegistryUnreachable.
        """
        async with await self.session.request(
            endpoint, "GET", f"{endpoint.url}/v2/", {}
        ) as response:
            needs_auth = response.status == HTTPStatus.UNAUTHORIZED
            challenges = response.headers.getall("WWW-Authenticate", []) if needs_auth else []
        if needs_auth or response.status == HTTPStatus.OK:  # other statuses may come from a proxy
            self._challenges.put(endpoint, challenges)
        return challenges

    async def _follow_redirects(
        self,
        endpoint: RegistryEndpoint,
        url: str,
        request: RegistryRequest,
        authorization: str | None,
    ) -> aiohttp.ClientResponse:
        """Send a request and follow redirects, omitting credentials when the origin changes."""
        target = url
        for _ in range(_MAX_REDIRECTS):
            headers = dict(request.headers)
            if authorization and endpoint.is_same_origin(target):
                headers["Authorization"] = authorization
            content = request.content() if request.content else None
            response = await self.session.request(
                endpoint, request.method, target, headers, content, request.read_timeout_s
            )
            location = response.headers.get("Location")
            redirect_statuses = _REDIRECTS_FOR_ANY_METHOD | (
                _REDIRECTS_FOR_READS if request.method in {"GET", "HEAD"} else set()
            )
            if response.status not in redirect_statuses or not location:
                return response
            response.close()
            target = urljoin(target, location)
            _check_redirect(target, endpoint)
        raise RegistryRefused(f'stopped after {_MAX_REDIRECTS} redirects of "{url}"')


def _select_error(
    earlier_error: SkepError | None, error: RegistryUnreachable, path: str
) -> SkepError:
    """Return the error to report: a mirror's 404 for a manifest outranks a later network error.

    For blobs, the network error is reported instead, so that the download is retried.
    """
    if isinstance(earlier_error, NotFound) and path.startswith("manifests/"):
        return NotFound(f"{earlier_error.message} (a mirror's answer; {error.message})")
    return error


def _check_redirect(target: str, endpoint: RegistryEndpoint) -> None:
    """Reject redirects to local addresses, and from HTTPS to HTTP. Errors: Forbidden."""
    parts = urlsplit(target)
    host = parts.hostname or ""
    if parts.scheme not in {"http", "https"} or not host:
        raise Forbidden(f"refusing the registry's redirect to {target[:200]!r}")
    if parts.scheme == "http" and endpoint.verify and endpoint.url.startswith("https:"):
        raise Forbidden(f"refusing the registry's redirect to {host} without TLS")
    if is_local_host(host) and not is_local_host(urlsplit(endpoint.url).hostname or ""):
        raise Forbidden(f"refusing the registry's redirect to {host}: an address of this machine")

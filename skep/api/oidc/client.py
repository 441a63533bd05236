"""A blocking OAuth client, which honours the proxy environment variables.

The authorization code flow uses PKCE (RFC 7636).
"""

from __future__ import annotations

import base64
import hashlib
import secrets
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final, TypeVar
from urllib.parse import urlencode, urlsplit

import msgspec
from msgspec import Struct

from skep.api.errors import Unauthenticated
from skep.api.oidc.discovery import (
    ProviderUnavailable,
    build_discovery_url,
    decode_metadata,
    is_secure_url,
)
from skep.api.outbound.blocking import NoResponse, send
from skep.api.outbound.core.senders import describe_foreign, is_foreign
from skep.api.outbound.timeouts import LOGIN_TIMEOUT_S
from skep.api.outbound.tls import NoCaCertificate, create_client_context
from skep.api.types.auth.providers import LoginProvider, ProviderMetadata
from skep.process.printable import sanitize_line

T = TypeVar("T")

_MAX_RESPONSE_BYTES: Final = 1 << 20


class ProviderRefused(Unauthenticated):
    """A provider responded with an OAuth error, such as `access_denied`."""

    def __init__(self, provider: str, code: str, description: str) -> None:
        reason = sanitize_line(f"{description} ({code})" if description else code)
        super().__init__(f"the provider {provider} refused the login: {reason}")
        self.code = code


class _ErrorResponse(Struct):
    error: str
    error_description: str | None = None


class ProviderTokens(Struct, frozen=True):
    """The tokens of a login. The leader uses the access token to fetch missing claims."""

    id_token: str
    access_token: str | None = None

    def __repr__(self) -> str:
        return "ProviderTokens()"


class ProviderClient:
    """Sends requests to one provider. Errors of all methods: ProviderUnavailable, ProviderRefused.

    Redirects are not followed, so codes and tokens cannot leak to another host.
    """

    def __init__(self, provider: LoginProvider, timeout_s: float = LOGIN_TIMEOUT_S) -> None:
        self.provider = provider
        self._timeout_s = timeout_s
        try:
            self._tls = create_client_context(provider.CA.encode())
        except NoCaCertificate as error:
            raise ProviderUnavailable(provider.Name, str(error)) from None

    def discover(self) -> ProviderMetadata:
        """Return the provider's endpoints."""
        content = self._send(build_discovery_url(self.provider.Issuer), None, {})
        return decode_metadata(self.provider.Name, self.provider.Issuer, content)

    def get(self, url: str, response_type: type[T], headers: Mapping[str, str]) -> T:
        """GET a URL and decode the JSON response."""
        return self._decode(url, self._send(url, None, headers), response_type)

    def post(self, url: str, response_type: type[T], form: Mapping[str, str]) -> T:
        """POST a form with the client id added, and decode the JSON response."""
        fields = {"client_id": self.provider.ClientID, **form}
        if self.provider.PublicClientSecret:
            fields["client_secret"] = self.provider.PublicClientSecret
        return self._decode(url, self._send(url, urlencode(fields).encode(), {}), response_type)

    def request_tokens(self, metadata: ProviderMetadata, form: Mapping[str, str]) -> ProviderTokens:
        """Exchange a code for an ID token, and for an access token if the ID token lacks claims.

        An access token may be valid elsewhere, so it is dropped unless managers need it.
        """
        tokens = self.post(metadata.token_endpoint, ProviderTokens, form)
        has_all_claims = all(_has_claim(tokens.id_token, claim) for claim in self.provider.Claims)
        return ProviderTokens(tokens.id_token) if has_all_claims else tokens

    def _send(self, url: str, data: bytes | None, headers: Mapping[str, str]) -> bytes:
        if not is_secure_url(url):
            raise ProviderUnavailable(self.provider.Name, "an endpoint is missing, or not HTTPS")
        headers = {"Accept": "application/json", **headers}
        try:
            response = send(
                url, data, headers,
                tls=self._tls, timeout_s=self._timeout_s, max_bytes=_MAX_RESPONSE_BYTES,
            )  # fmt: skip
        except NoResponse as error:
            raise self._build_error(url, str(error)) from None
        status = response.status
        if is_foreign(response, has_own_format=not response.is_html):
            raise self._build_error(url, describe_foreign(response))
        if status == HTTPStatus.OK:
            return response.body
        try:
            error_body = msgspec.json.decode(response.body, type=_ErrorResponse)
        except ValueError:
            error_body = None
        if error_body is None or data is None or not _is_oauth_error(status, error_body.error):
            raise self._build_error(url, f"status {status}")
        raise ProviderRefused(
            self.provider.Name, error_body.error, error_body.error_description or ""
        )

    def _decode(self, url: str, content: bytes, response_type: type[T]) -> T:
        try:  # some providers send numbers as strings
            return msgspec.json.decode(content, type=response_type, strict=False)
        except ValueError as error:
            raise self._build_error(url, f"invalid response ({error})") from None

    def _build_error(self, url: str, reason: str) -> ProviderUnavailable:
        address = urlsplit(url)._replace(query="").geturl()
        return ProviderUnavailable(self.provider.Name, f"{address}: {reason}")


def _has_claim(id_token: str, path: str) -> bool:
    """Return whether an unverified token has a claim, or the top-level claim of a dotted path."""
    try:
        payload = base64.urlsafe_b64decode(id_token.split(".")[1] + "==")
        claims = msgspec.json.decode(payload, type=dict[str, object])
    except (ValueError, IndexError, RecursionError):
        return True  # managers refuse the token anyway
    return any(f"{path}.".startswith(f"{name}.") for name in claims if claims[name] is not None)


def _is_oauth_error(status: int, code: str) -> bool:
    """Return whether a response is an OAuth error. Gateways also send JSON with `error`."""
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        return code == "slow_down"
    return status != HTTPStatus.NOT_FOUND and status < HTTPStatus.INTERNAL_SERVER_ERROR


def begin_authorization(provider: LoginProvider, nonce: str) -> tuple[dict[str, str], str]:
    """Return the parameters of an authorization request, and the verifier that redeems its code."""
    verifier = secrets.token_urlsafe(32)
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest())
    parameters = {
        "client_id": provider.ClientID,
        "scope": " ".join(provider.Scopes),
        "nonce": nonce,
        "code_challenge": challenge.decode().rstrip("="),
        "code_challenge_method": "S256",
    }
    return parameters, verifier


def build_authorization_url(
    provider: LoginProvider, metadata: ProviderMetadata, redirect_uri: str, state: str, nonce: str
) -> tuple[str, str]:
    """Return the authorization URL and the PKCE code verifier. Errors: ProviderUnavailable."""
    if not (endpoint := metadata.authorization_endpoint):
        raise ProviderUnavailable(provider.Name, "it offers no login in a browser")
    parameters, verifier = begin_authorization(provider, nonce)
    parameters |= {"response_type": "code", "redirect_uri": redirect_uri, "state": state}
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(parameters)}", verifier


def redeem_code(
    client: ProviderClient,
    metadata: ProviderMetadata,
    response: Mapping[str, str],
    redirect_uri: str,
    verifier: str,
) -> ProviderTokens:
    """Exchange a redirect's authorization code for tokens. The caller must check `state` first.

    Errors:  Unauthenticated, ProviderUnavailable.
    """
    provider = client.provider
    if response.get("iss", provider.Issuer) != provider.Issuer:  # RFC 9207
        raise Unauthenticated(f"the browser returned from another provider than {provider.Name}")
    if "code" not in response:
        error, description = response.get("error", "no code"), response.get("error_description", "")
        raise ProviderRefused(provider.Name, error, description)
    form = {"code": response["code"], "redirect_uri": redirect_uri, "code_verifier": verifier}
    return client.request_tokens(metadata, {"grant_type": "authorization_code", **form})

"""Translate registry error responses into Docker's error messages.

Source:  OCI distribution spec, "Error Codes".
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from msgspec import Struct

from skep.api.errors import Internal, NotFound, SkepError, Unauthenticated
from skep.api.outbound.core.senders import OutboundResponse
from skep.api.references import Reference

VERSION_HEADER = "Docker-Distribution-Api-Version"
_MAX_MESSAGE_LENGTH = 1000


class RegistryUnreachable(Internal):
    """The registry did not respond: connection refused, unknown host, TLS failure or timeout."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(f'Get "{_redact_url(url)}": {reason}')


class RegistryRefused(Internal):
    """The registry returned an error response."""


class RegistryUnauthorized(RegistryRefused):
    """The credentials are missing or invalid (401); the Docker CLI then prompts for a login."""

    http = 401
    grpc = "UNAUTHENTICATED"


class RegistryBusy(RegistryRefused):
    """The registry is temporarily unavailable; `retry_after_s` is its Retry-After, if any."""

    retry_after_s: float | None = None


class ForeignResponse(RegistryBusy):
    """A proxy or another server responded instead of the registry."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(f'no response from the registry for "{_redact_url(url)}": {reason}')


class TooManyRequests(RegistryBusy):
    """The registry's pull rate limit is exceeded (429)."""

    http = 429


class TokenRequestDenied(RegistryUnauthorized):
    """The token server rejects the username and password, or grants no access."""

    def __init__(self) -> None:
        super().__init__("unauthorized: incorrect username or password")


class NoCredentials(Internal):
    """The registry requires a username and password, and none were given."""

    def __init__(self, url: str) -> None:
        super().__init__(f'Get "{_redact_url(url)}": no basic auth credentials')


class ManifestUnknown(NotFound):
    """The repository has no such tag or digest."""

    def __init__(self, reference: Reference, cause: str) -> None:
        super().__init__(f"manifest for {reference.familiar} not found: {cause}")


class RepositoryUnknown(NotFound):
    """The registry has no such repository."""

    def __init__(self, reference: Reference, cause: str) -> None:
        super().__init__(f"repository {reference.familiar_name} not found: {cause}")


class PullDenied(NotFound):
    """Access is denied or the repository does not exist: registries do not distinguish these."""

    def __init__(self, reference: Reference, cause: str) -> None:
        super().__init__(
            f"pull access denied for {reference.familiar_name}, repository does not exist or "
            f"may require 'docker login': {cause}"
        )


_ERRORS_BY_CODE: Mapping[str, type[RegistryRefused]] = {
    "UNAUTHORIZED": RegistryUnauthorized,
    "TOOMANYREQUESTS": TooManyRequests,
}


class LoginFailed(Unauthenticated):
    """The registry rejects these credentials."""

    def __init__(self, url: str, status: str) -> None:
        super().__init__(f"login attempt to {url} failed with status: {status}")


class _ErrorItem(Struct):
    code: str = "UNKNOWN"
    message: str | None = None


class _ErrorBody(Struct):
    errors: list[_ErrorItem] | None = None


def registry_error(reference: Reference, status: int, url: str, body: bytes) -> SkepError:
    """Return the exception for an error response; `body` may be truncated."""
    code, cause = _parse_first_error(body)
    if code and (status >= 500 or status == 429):
        return TooManyRequests(cause) if status == 429 else RegistryBusy(cause)
    match code:
        case "MANIFEST_UNKNOWN":
            return ManifestUnknown(reference, cause)
        case "NAME_UNKNOWN":
            return RepositoryUnknown(reference, cause)
        case "DENIED":
            return PullDenied(reference, cause)
        case "":
            return _error_for_status(reference, status, url, body)
        case _:
            return _ERRORS_BY_CODE.get(code, RegistryRefused)(cause)


def has_error_code(body: bytes) -> bool:
    """Return whether a body is an error in the specification's format."""
    return bool(_parse_first_error(body)[0])


def is_registry_ping(response: OutboundResponse) -> bool:
    """Return whether a response to `GET /v2/` comes from a registry."""
    if VERSION_HEADER in response.headers or has_error_code(response.body):
        return True
    if response.status == 401:
        return "WWW-Authenticate" in response.headers
    return response.status == 200 and not response.is_html


def push_error(status: int, url: str, body: bytes) -> SkepError:
    """Return the exception for an error response to a push; `body` may be truncated."""
    code, cause = _parse_first_error(body)
    if status >= 500 or status == 429:
        return RegistryBusy(
            cause or f'received unexpected HTTP status {status} of "{_redact_url(url)}"'
        )
    if code:
        return RegistryRefused(cause)
    match status:
        case 401:
            return RegistryUnauthorized("unauthorized: authentication required")
        case 403:
            return RegistryRefused("denied: requested access to the resource is denied")
        case _:
            body_text = body[:_MAX_MESSAGE_LENGTH].decode(errors="replace").strip()
            return RegistryRefused(
                f'received unexpected HTTP status {status} of "{_redact_url(url)}": {body_text}'
            )


def _error_for_status(reference: Reference, status: int, url: str, body: bytes) -> SkepError:
    match status:
        case 401:
            return RegistryUnauthorized("unauthorized: authentication required")
        case 403:
            return PullDenied(reference, "denied: requested access to the resource is denied")
        case 404:
            return ManifestUnknown(reference, "manifest unknown: manifest unknown")
        case 429:
            return TooManyRequests("toomanyrequests: You have reached your pull rate limit.")
        case _:
            error_class = RegistryBusy if status >= 500 else RegistryRefused
            body_text = body[:_MAX_MESSAGE_LENGTH].decode(errors="replace").strip()
            return error_class(
                f'received unexpected HTTP status {status} of "{_redact_url(url)}": {body_text}'
            )


def _redact_url(url: str) -> str:
    """Strip a URL's query, which may contain the signature of a presigned storage URL."""
    return url.partition("?")[0]


def _parse_first_error(body: bytes) -> tuple[str, str]:
    """Return the code and Docker-style message of the first error in a response body.

    The message looks like "name unknown: details". Both are "" if the body has no error.
    """
    try:
        items = msgspec.json.decode(body, type=_ErrorBody).errors or []
    except (msgspec.MsgspecError, RecursionError):
        return "", ""
    if not items:
        return "", ""
    label = items[0].code.lower().replace("_", " ")
    message = items[0].message or label
    return items[0].code, f"{label}: {message}"[:_MAX_MESSAGE_LENGTH]

"""OpenID Connect URL validation, discovery and nonces, shared by clients and managers."""

from __future__ import annotations

import hashlib
from typing import Final
from urllib.parse import urlsplit

import msgspec

from skep.api.errors import Unavailable
from skep.api.types.auth.providers import ProviderMetadata
from skep.process.printable import sanitize_line

MAX_TOKEN_BYTES: Final = 64 << 10
_LOOPBACK_HOSTS: Final = ("127.0.0.1", "localhost")


class ProviderUnavailable(Unavailable):
    """A provider does not answer, or its response is invalid."""

    def __init__(self, provider: str, reason: str) -> None:
        self.reason = sanitize_line(reason)
        super().__init__(f"cannot use the provider {provider}: {self.reason}")


def is_secure_url(url: str) -> bool:
    """Return whether a URL uses HTTPS, or HTTP on the loopback address, and has no credentials."""
    try:
        parts = urlsplit(url)
        if not (url.isascii() and url.isprintable()) or " " in url or parts.port == 0:
            return False
    except ValueError:
        return False
    if not parts.hostname or "@" in parts.netloc:
        return False
    return parts.scheme == "https" or (parts.scheme == "http" and parts.hostname in _LOOPBACK_HOSTS)


def is_loopback_redirect(url: str) -> bool:
    """Return whether `skep login` can receive a browser's redirect to a URL."""
    return url.startswith("http://") and is_secure_url(url) and not {"?", "#"} & set(url)


def build_discovery_url(issuer: str) -> str:
    """Return the address of an issuer's metadata."""
    return f"{issuer.rstrip('/')}/.well-known/openid-configuration"


def decode_metadata(provider: str, issuer: str, content: bytes) -> ProviderMetadata:
    """Decode an issuer's metadata, and check its addresses. Errors: ProviderUnavailable."""
    try:
        metadata = msgspec.json.decode(content, type=ProviderMetadata)
    except (ValueError, RecursionError) as error:
        reason = f"{build_discovery_url(issuer)} is not OpenID Connect's metadata ({error})"
        raise ProviderUnavailable(provider, reason) from None
    if metadata.issuer != issuer:
        reason = f"it calls itself {metadata.issuer}, but the access policy's issuer is {issuer}"
        raise ProviderUnavailable(provider, reason)

    def is_secure(url: str) -> bool:
        return is_secure_url(url) and (issuer.startswith("http:") or not url.startswith("http:"))

    if not is_secure(metadata.userinfo_endpoint or ""):  # most logins do not need it
        metadata = msgspec.structs.replace(metadata, userinfo_endpoint=None)
    for name, url in msgspec.structs.asdict(metadata).items():
        if (url or name == "jwks_uri") and not is_secure(url):
            raise ProviderUnavailable(provider, f"its {name} is not an HTTPS address")
    return metadata


def derive_nonce(signing_request: str) -> str:
    """Derive a login's nonce from the client's CSR, which binds the ID token to the CSR's key."""
    return hashlib.sha256(signing_request.encode()).hexdigest()


def derive_session_nonce(secret: str) -> str:
    """Derive a session's nonce from its secret.

    The prefix separates session nonces from login nonces, so a CSR cannot be used as the secret.
    """
    return derive_nonce(f"session:{secret}")

"""Parse the registry credentials of a request."""

from __future__ import annotations

import structlog

from skep.api.types.registry import AuthConfig
from skep.registry.core.auth import MalformedAuth, auth_from_header
from skep.registry.port import DelegatedAuth

log = structlog.get_logger(__name__)


def parse_credentials(header: str) -> AuthConfig | None:
    """Parse an X-Registry-Auth header; return None if it is empty or malformed.

    Docker ignores malformed headers too, and clients rely on that to pull public images.
    """
    try:
        return auth_from_header(header)
    except MalformedAuth as error:
        log.warning("registry.malformed_credentials_ignored", reason=error.message)
        return None


def has_credentials(auth: AuthConfig | None) -> bool:
    """Return whether a request may have more rights than an anonymous one."""
    return auth is not None and (
        isinstance(auth, DelegatedAuth)
        or bool(auth.username or auth.identitytoken or auth.registrytoken)
    )

"""A service's rules in the HTTP gateway: guards, limits, and changes to requests and responses.

Only managers and agents use these types. A *guard* is an option that keeps clients out: a password,
a list of allowed addresses, or maintenance. A node that cannot enforce it must not serve the route.
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

HEADER_NAME_PATTERN: Final = r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}"
MAX_PAGE_BYTES: Final = 24 * 1024
"""A maintenance page and its headers must fit into one of HAProxy's buffers."""
MAX_RESPONSE_HEADER_BYTES: Final = 3500
"""The headers that a service adds must fit into the space that HAProxy reserves for rewrites."""


class PasswordFile(Struct, frozen=True, kw_only=True):
    """The accounts for HTTP basic authentication. Without an account, no request passes.

    id:      identifies the content, so that a node can restore `hashes` after it has omitted them.
    hashes:  the password hash of each user name, as `htpasswd` writes it.
    """

    id: str = ""
    hashes: tuple[tuple[str, str], ...] = ()

    def __repr__(self) -> str:
        return f"PasswordFile(id={self.id!r})"


class RateLimit(Struct, frozen=True):
    """The number of requests that one client may send to one node in a period."""

    requests: int
    period_s: int


class MaintenancePage(Struct, frozen=True, kw_only=True):
    """The 503 response that all clients get, except those in `allowed_subnets`."""

    body: bytes
    content_type: str
    retry_after_s: int
    allowed_subnets: tuple[str, ...] = ()


class HttpOptions(Struct, frozen=True, kw_only=True):
    """The rules for requests that arrive by a host name or a published port.

    response_headers:  the name and value of each header to set; an empty value removes it.
    allowed_subnets:   None allows all clients, and an empty tuple allows none.
    max_body_bytes:    0 for no limit.
    redirects_prefix:  a request for a stripped prefix itself is redirected to `PREFIX/`.
    allows_preflight:  a CORS preflight request needs no password.
    """

    strips_prefix: bool = False
    response_headers: tuple[tuple[str, str], ...] = ()
    passwords: PasswordFile | None = None
    allowed_subnets: tuple[str, ...] | None = None
    max_body_bytes: int = 0
    rate_limit: RateLimit | None = None
    maintenance: MaintenancePage | None = None
    redirects_prefix: bool = False
    allows_preflight: bool = False

    @property
    def has_guard(self) -> bool:
        """Whether the service must be reachable from outside only through a working gateway."""
        return (self.passwords, self.allowed_subnets, self.maintenance) != (None, None, None)


NO_OPTIONS: Final = HttpOptions()

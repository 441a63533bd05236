"""Failures of requests to Vault. The messages appear in `docker service ps`."""

from __future__ import annotations

from skep.api.errors import InvalidArgument, SkepError, Unavailable


class VaultError(SkepError):
    """A request to Vault failed."""


class VaultUnavailable(VaultError, Unavailable):
    """Vault is unreachable, overloaded or failing. The request may have taken effect."""


class VaultUnreachable(VaultUnavailable):
    """Vault could not be reached at all, although a proxy may have responded."""


class VaultSealed(VaultUnavailable):
    """Vault is sealed; the request had no effect."""


class VaultRefused(VaultError, InvalidArgument):
    """Vault rejected the request, for example a login, or the renewal of an expired lease."""


class VaultDenied(VaultRefused):
    """The token is invalid or expired, or its policies do not allow the request."""


class VaultNotFound(VaultRefused):
    """The path has no value, or its value was deleted."""

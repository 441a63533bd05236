"""Errors of keys and certificates."""

from __future__ import annotations

from api.errors import Forbidden, InvalidArgument, Unauthenticated, Unavailable


class ManagerUnreachable(Unavailable):
    """No manager answers at the address."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(f"could not reach a manager at {address}: {reason}")


class BadCertificate(Unauthenticated):
    """The certificate is not valid here; the message names it and the reason."""


class BadSigningRequest(InvalidArgument):
    """The signing request is not signed by its own key, or of an unsupported kind."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid certificate signing request: {reason}")


class UnusableKey(Forbidden):
    """The private key cannot be read: encrypted with another key, or of an unsupported kind."""

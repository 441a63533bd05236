"""Errors of keys and certificates."""

from __future__ import annotations

from skep.api.errors import Forbidden, InvalidArgument, Unauthenticated, Unavailable


class ManagerUnreachable(Unavailable):
    """No manager responds at the address."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(f"could not reach a manager at {address}: {reason}")


class BadCertificate(Unauthenticated):
    """The certificate is invalid or untrusted; the message gives the reason."""


class BadSigningRequest(InvalidArgument):
    """The CSR is malformed, has an invalid signature, or has an unsupported key type."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid certificate signing request: {reason}")


class UnusableKey(Forbidden):
    """The private key cannot be loaded: the passphrase is wrong, or its type is unsupported."""

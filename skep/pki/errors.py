"""Errors of keys and certificates."""

from __future__ import annotations

from datetime import datetime

from skep.api.errors import Conflict, Forbidden, InvalidArgument, Unauthenticated, Unavailable


class ManagerUnreachable(Unavailable):
    """No manager responds at the address."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(f"could not reach a manager at {address}: {reason}")


class BadCertificate(Unauthenticated):
    """The certificate is invalid or untrusted; the message gives the reason."""


class CertificateExpired(BadCertificate):
    """The caller's certificate, or one that has signed it, has expired."""

    def __init__(self, expiry: datetime) -> None:
        super().__init__(f"the certificate has expired, at {expiry:%F %T} UTC")


class RootExpired(Conflict):
    """The cluster's root certificate has expired, so it signs nothing."""

    def __init__(self, expiry: datetime) -> None:
        super().__init__(f"the cluster's root certificate has expired, at {expiry:%F %T} UTC")


class RenewalNeedsToken(Forbidden):
    """The managers renew this expired certificate only with a join token."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"its renewal needs a join token, since {reason}")


class BadSigningRequest(InvalidArgument):
    """The CSR is malformed, has an invalid signature, or has an unsupported key type."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"invalid certificate signing request: {reason}")


class UnusableKey(Forbidden):
    """The private key cannot be loaded: the passphrase is wrong, or its type is unsupported."""

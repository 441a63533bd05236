"""Client of the cluster's certificate authority (CA)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from pki.channels import Credentials
from pki.tokens import JoinToken


@dataclass(frozen=True, slots=True)
class CertificateResponse:
    """A certificate that is not verified yet: its PEM chain, and the trusted roots."""

    chain: bytes
    roots: bytes


class CaClient(Protocol):
    """Requests certificates from a manager's CA.

    All calls raise Unavailable without a response, or the error with which the CA refused.
    """

    async def admit(
        self, address: str, token: JoinToken, request: bytes, availability: str
    ) -> CertificateResponse:
        """Request a joining node's first certificate for a signing request.

        Errors:  FingerprintMismatch, InvalidJoinToken, BadCertificate if this machine's clock is
                 wrong.
        """
        ...

    async def issue(
        self, address: str, credentials: Credentials, request: bytes
    ) -> CertificateResponse:
        """Request a renewed certificate for the node that has these credentials."""
        ...

"""Client of the cluster's certificate authority (CA)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from skep.pki.channels import Credentials
from skep.pki.tokens import JoinToken


@dataclass(frozen=True, slots=True)
class SourceAddress:
    """The address from which a manager sees a connection come.

    direct_addresses:  the manager's own, as host:port, at which nodes and their tunnels reach it.
    """

    source: str
    direct_addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class CertificateResponse:
    """The CA's unverified response: the certificate chain and the root CAs, in PEM."""

    chain: bytes
    roots: bytes


class CaClient(Protocol):
    """Requests certificates from a manager's CA.

    All calls raise Unavailable if the manager does not respond, or the error that the CA returns.
    """

    async def issue_with_token(
        self, address: str, token: JoinToken, csr: bytes, availability: str
    ) -> CertificateResponse:
        """Request a joining node's first certificate, authenticating with the join token.

        Errors:  FingerprintMismatch, InvalidJoinToken, BadCertificate if this machine's clock is
                 wrong.
        """
        ...

    async def renew(
        self, address: str, credentials: Credentials, csr: bytes
    ) -> CertificateResponse:
        """Request a renewed certificate, authenticating with the node's current credentials."""
        ...

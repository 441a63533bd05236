"""Interfaces for signing certificates, with the cluster's root key or through an external CA."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Protocol

from manager.ca.core.signer import SigningCa
from manager.state.objects.cluster import RootCA
from skep.api.types.swarm import ExternalCA
from skep.pki.certificates import Identity


@dataclass(frozen=True, slots=True)
class RootKeyPair:
    """A root certificate in normalised PEM, and its key, which is "" with an external CA."""

    certificate: str
    key: str = field(default="", repr=False)


class Issuer(Protocol):
    """The built-in CA. Signs synchronously with locally available keys."""

    def new_root(self, predecessor: str = "") -> RootKeyPair:
        """Generate a self-signed root CA, valid from its predecessor's start, and for 20 years."""
        ...

    def validate_root(self, certificate: str, key: str) -> RootKeyPair:
        """Validate a user-supplied root CA; return it in normalised form. `key` may be "".

        Errors:  InvalidSpec with the reason: no certificate or several, not a CA, not
                 self-signed, expires within a year, or the key does not match.
        """
        ...

    def cross_sign(self, new_root: str, old_root: RootKeyPair) -> str:
        """Return a certificate for the new root's name and key, signed by the old root."""
        ...

    def issue(self, signer: SigningCa, csr: bytes, identity: Identity, validity_ns: int) -> bytes:
        """Sign a CSR for the given identity; return the PEM chain.

        Only the CSR's public key is used. The certificate is backdated by an hour to allow for
        clock skew, and expires no later than its root.
        Errors:  BadSigningRequest, RootExpired.
        """
        ...

    def redate(self, signer: SigningCa, chain: bytes, now: datetime) -> bytes:
        """Return a chain with the same identity and key, whose dates include `now` and a day."""
        ...

    def digest(self, certificate: str) -> str:
        """Return the hex SHA-256 digest of a root certificate, as used in join tokens."""
        ...

    def new_token(self, certificate: str) -> str:
        """Generate a join token for this root certificate, with a new random secret."""
        ...

    def has_issued(self, certificate: str, chain: bytes) -> bool:
        """Return whether the root's key signed the first certificate of the chain."""
        ...


class ExternalIssuer(Protocol):
    """Requests certificates from external CAs, trying each URL until one signs."""

    async def issue(
        self, cas: Sequence[ExternalCA], root: str, csr: bytes, identity: Identity
    ) -> bytes:
        """Have an external CA sign a CSR, and return the PEM chain.

        The certificate is checked against the CSR's key, the identity and the root.

        Errors:  ExternalIssuerFailed, with each CA's response.
        """
        ...

    async def cross_sign(self, cas: Sequence[ExternalCA], new_root: str, old_root: RootCA) -> str:
        """Return the new root certificate, cross-signed by the old root's external CAs.

        Errors:  ExternalIssuerFailed.
        """
        ...

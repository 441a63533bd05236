"""Sign certificates, with the cluster's own key or by an external CA."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from api.types.swarm import ExternalCA
from manager.core.ca.signer import Signer
from manager.core.objects.cluster import RootCA
from pki.certificates import Identity


@dataclass(frozen=True, slots=True)
class RootKeyPair:
    """A single root certificate in normalised PEM, and its key; "" with an external CA."""

    certificate: str
    key: str = field(default="", repr=False)


class Issuer(Protocol):
    """Signs with available keys. Reads the clock; never waits."""

    def new_root(self) -> RootKeyPair:
        """Return a new root, valid for 20 years."""
        ...

    def validate_root(self, certificate: str, key: str) -> RootKeyPair:
        """Return a user's root in normalised form; `key` may be "".

        Errors:  InvalidSpec with the reason: no certificate or several, not a CA, not
                 self-signed, expires within a year, or the key does not match.
        """
        ...

    def cross_sign(self, new: str, old: RootKeyPair) -> str:
        """Return a certificate for the new root's name and key, signed by the old root."""
        ...

    def issue(self, signer: Signer, request: bytes, identity: Identity, life_ns: int) -> bytes:
        """Return the PEM chain of a new certificate for the request's key and this identity.

        Ignores everything else in the request. The certificate is valid from an hour ago, for
        clocks that are slow, and expires with its root at the latest.
        Errors:  BadSigningRequest.
        """
        ...

    def digest(self, certificate: str) -> str:
        """Return a root's SHA-256 in hexadecimal, as in tokens."""
        ...

    def new_token(self, certificate: str) -> str:
        """Return a join token with a new secret for the root."""
        ...

    def has_issued(self, certificate: str, chain: bytes) -> bool:
        """Return whether the root's key signed the first certificate of the chain."""
        ...


class ExternalIssuer(Protocol):
    """Requests certificates from external CAs, trying each URL until one signs."""

    async def issue(
        self, cas: Sequence[ExternalCA], root: str, request: bytes, identity: Identity
    ) -> bytes:
        """Return a CA's PEM chain, after checking its key, identity and root.

        Errors:  ExternalIssuerFailed, with each CA's response.
        """
        ...

    async def cross_sign(self, cas: Sequence[ExternalCA], new: str, old: RootCA) -> str:
        """Return the new root's name and key, certified by the old root's CAs.

        Errors:  ExternalIssuerFailed.
        """
        ...

"""The interface for verifying image signatures in registries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from msgspec import Struct

from skep.api.references import Reference
from skep.api.types.trust import Signer


class SignedImage(Struct, frozen=True):
    """An image's digest, its signer's name, and the signature's expiry time."""

    digest: str
    signer: str
    identity: str = ""
    expires_ns: int | None = None


class ImageVerifier(Protocol):
    """Reads images and their signatures from registries."""

    @property
    def mirrors(self) -> Sequence[str]:
        """The URLs of Docker Hub's mirrors."""

    async def verify(self, image: Reference, auth: str, signers: Sequence[Signer]) -> SignedImage:
        """Resolve a tag, and verify that one of the signers has signed its digest.

        `auth` is encoded as in X-Registry-Auth.
        Errors:  SkepError if no signature is accepted, or if the registry fails.
        """

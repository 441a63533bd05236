"""A registry with signatures, in memory."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Self

from manager.trust.admission import SignedImage
from skep.api.errors import Forbidden, Internal, NotFound
from skep.api.references import Reference, parse_normalized
from skep.api.types.distribution.trust import Signer


class FakeImageVerifier:
    """Implements `ImageVerifier`. `requests` has the image and the credentials of each call."""

    def __init__(self) -> None:
        self.mirrors: Sequence[str] = ()
        self.is_down = False
        self.expires_ns: int | None = None
        self.requests: list[tuple[str, str]] = []
        self._tags: dict[Reference, str] = {}
        self._signers: dict[str, str] = {}

    def push(self, image: str, signer: str = "") -> str:
        """Move a tag to new content, signed if `signer` is set; return the pinned name."""
        digest = f"sha256:{hashlib.sha256(str(len(self._signers)).encode()).hexdigest()}"
        self._tags[parse_normalized(image)], self._signers[digest] = digest, signer
        return f"{image}@{digest}"

    async def open(self) -> Self:
        return self

    async def verify(self, image: Reference, auth: str, signers: Sequence[Signer]) -> SignedImage:
        self.requests.append((image.familiar, auth))
        if self.is_down:
            raise Internal("connection refused")
        digest = image.digest or self._tags.get(image)
        if digest is None:
            raise NotFound("manifest unknown")
        if self._signers.get(digest) not in [signer.Name for signer in signers]:
            raise Forbidden("no signature was found")
        return SignedImage(digest, self._signers[digest], expires_ns=self.expires_ns)

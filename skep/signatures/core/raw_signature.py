"""A signature as the registry stores it, and the result of its verification."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.registry.core.digest import digest_of, hex_of


class SignatureFormat(StrEnum):
    """The encodings of signatures. The values are stored, and appear in messages."""

    COSIGN_TAG = "cosign signature"
    COSIGN_BUNDLE = "cosign bundle"
    NOTATION_JWS = "Notation JWS"
    NOTATION_COSE = "Notation COSE"


class RawSignature(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An unverified signature, with everything needed to verify it without the registry.

    `content` is the layer's blob. Only cosign's tag format needs the layer's `annotations`.
    """

    format: SignatureFormat
    content: bytes
    annotations: dict[str, str] = field(default_factory=dict)

    def describe(self) -> str:
        """Return the signature format and the short layer digest."""
        return describe_layer(self.format, digest_of(self.content))


class VerifiedSignature(Struct, frozen=True, kw_only=True):
    """An accepted signature.

    `signer` is the signer's name; `identity` is the key's fingerprint or the certificate's subject.
    `proof` is the signature itself, which a node stores in order to verify it again offline.
    `expires_ns` is the time at which the signature, a certificate or a revocation list expires.
    """

    signer: str
    identity: str
    proof: RawSignature
    expires_ns: int | None = None


def describe_layer(kind: str, digest: str) -> str:
    """Return the name that messages use for a signature's layer or manifest."""
    return f"{kind} {hex_of(digest)[:12]}"

"""The accepted signatures of a local image, as they are stored with it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Raw, Struct

_MAX_PROOFS: Final = 8


class StoredProof(Struct, frozen=True, kw_only=True):
    """A signature of `digest`, a manifest or an index that is known to lead to the image.

    proof:  the `Proof` as JSON. It is decoded only if the policy has changed.
    signer, fingerprint, expires_ns:  the signer that it was last verified for, and until when.
    """

    digest: str
    proof: Raw
    signer: str
    fingerprint: str
    expires_ns: int | None = None


def decode_proofs(document: bytes | None) -> list[StoredProof]:
    """Return an image's proofs. Unreadable ones count as missing, and are fetched again."""
    try:
        return msgspec.json.decode(document or b"[]", type=list[StoredProof])
    except msgspec.MsgspecError:
        return []


def encode_proofs(newest: StoredProof, stored: Sequence[StoredProof]) -> bytes:
    """Return the document with one more proof; the oldest is dropped at the limit."""
    key = newest.digest, newest.fingerprint
    others = [proof for proof in stored if (proof.digest, proof.fingerprint) != key]
    return msgspec.json.encode([newest, *others][:_MAX_PROOFS])

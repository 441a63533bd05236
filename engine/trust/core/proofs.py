"""The accepted signatures of a local image, as they are stored with it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Raw, Struct

from engine.trust.core.local_rules import ImageNames

_MAX_PROOFS: Final = 8


class StoredProof(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A signature of `digest`, a manifest or index that is known to resolve to the image.

    proof:  the `Proof` as JSON. It is decoded only if the policy has changed.
    signer, fingerprint, expires_ns:  the signer and expiry time from the last verification.
    namespace:  the namespace of the scope whose request found it; "" if it applies to all.
    """

    digest: str
    proof: Raw
    signer: str
    fingerprint: str
    expires_ns: int | None = None
    namespace: str = ""


def decode_proofs(document: bytes | None) -> list[StoredProof]:
    """Return an image's proofs. Unreadable proofs count as missing, and are fetched again."""
    try:
        return msgspec.json.decode(document or b"[]", type=list[StoredProof])
    except msgspec.MsgspecError:
        return []


def select_proofs(document: bytes | None, names: ImageNames) -> list[StoredProof]:
    """Return the proofs in a client's namespaces that match its requested digest, if any."""
    return [
        proof
        for proof in decode_proofs(document)
        if proof.namespace in names.namespaces and names.digest in ("", proof.digest)
    ]


def encode_proofs(newest: StoredProof, stored: Sequence[StoredProof]) -> bytes:
    """Encode the proofs with `newest` added, keeping at most `_MAX_PROOFS` per namespace."""
    key = newest.digest, newest.fingerprint
    own = [proof for proof in stored if proof.namespace == newest.namespace]
    older = [proof for proof in own if (proof.digest, proof.fingerprint) != key]
    foreign = [proof for proof in stored if proof.namespace != newest.namespace]
    return msgspec.json.encode([newest, *older][:_MAX_PROOFS] + foreign)

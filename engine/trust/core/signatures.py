"""The accepted signatures of a local image, as they are stored with it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Raw, Struct

from engine.trust.core.local_rules import ImageNames

_MAX_SIGNATURES: Final = 8


class StoredSignature(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A signature of `digest`, a manifest or index that is known to resolve to the image.

    proof:  the raw signature, as JSON. It is decoded only if the policy has changed.
    signer, fingerprint, expires_ns:  the signer and expiry time from the last verification.
    namespace:  the image namespace (one per access scope) of the client whose request fetched the
                signature; "" if the signature is valid in every namespace.
    """

    digest: str
    proof: Raw
    signer: str
    fingerprint: str
    expires_ns: int | None = None
    namespace: str = ""


def decode_signatures(document: bytes | None) -> list[StoredSignature]:
    """Return an image's signatures. A corrupt document counts as empty, so they are refetched."""
    try:
        return msgspec.json.decode(document or b"[]", type=list[StoredSignature])
    except msgspec.MsgspecError:
        return []


def select_signatures(document: bytes | None, names: ImageNames) -> list[StoredSignature]:
    """Return the signatures in a client's namespaces that match its requested digest, if any."""
    return [
        signature
        for signature in decode_signatures(document)
        if signature.namespace in names.namespaces and names.digest in ("", signature.digest)
    ]


def encode_signatures(newest: StoredSignature, stored: Sequence[StoredSignature]) -> bytes:
    """Encode `stored` with `newest` added, keeping at most `_MAX_SIGNATURES` per namespace."""
    key = newest.digest, newest.fingerprint
    same_namespace = [signature for signature in stored if signature.namespace == newest.namespace]
    older = [
        signature
        for signature in same_namespace
        if (signature.digest, signature.fingerprint) != key
    ]
    other_namespaces = [
        signature for signature in stored if signature.namespace != newest.namespace
    ]
    return msgspec.json.encode([newest, *older][:_MAX_SIGNATURES] + other_namespaces)

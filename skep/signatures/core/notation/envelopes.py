"""Parse Notation's two envelope formats, JWS and COSE, into a common representation.

Source:  Notary Project specifications 1.1 (signature-envelope-jws.md, signature-envelope-cose.md);
RFC 7515, section 7.2.2; RFC 9052, section 4.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Annotated, Any, NoReturn

import msgspec
from msgspec import Meta, Struct, field

from skep.signatures.core.decoding import decode_base64, decode_json
from skep.signatures.core.errors import SignatureRejected

SCHEME_HEADER = "io.cncf.notary.signingScheme"
SIGNING_TIME_HEADER = "io.cncf.notary.signingTime"
EXPIRY_HEADER = "io.cncf.notary.expiry"

_COSE_SIGN1_TAG = b"\xd2"
_COSE_LABELS = {1: "alg", 2: "crit", 3: "cty"}
_COSE_CHAIN_LABEL = 33
_COSE_ALGORITHMS = {
    -7: "ES256",
    -35: "ES384",
    -36: "ES512",
    -37: "PS256",
    -38: "PS384",
    -39: "PS512",
}
_CBOR_TIME_TAG = 1
_MAX_CBOR_DEPTH = 8

_Time = Annotated[datetime, Meta(tz=True)]
_Chain = Annotated[list[bytes], Meta(min_length=1, max_length=10)]


class ProtectedHeaders(Struct, frozen=True, kw_only=True):
    """The signed attributes of an envelope, with the names that JWS gives them."""

    alg: str
    cty: str
    crit: list[str | int]
    scheme: str = field(name=SCHEME_HEADER)
    signing_time: _Time | None = field(default=None, name=SIGNING_TIME_HEADER)
    expiry: _Time | None = field(default=None, name=EXPIRY_HEADER)


class NotationEnvelope(Struct, frozen=True, kw_only=True):
    """An unverified envelope. `message` is the signed bytes; `chain` starts with the leaf."""

    headers: ProtectedHeaders
    payload: bytes
    message: bytes
    signature: bytes
    chain: list[bytes]


class _JwsHeader(Struct):
    x5c: _Chain


class _Jws(Struct):
    protected: str
    payload: str
    signature: str
    header: _JwsHeader


class _RefusedTags(dict[int, Callable[..., NoReturn]]):
    """Rejects all CBOR tags except timestamps; the default decoders would even compile regexes."""

    def __missing__(self, tag: int) -> Callable[..., NoReturn]:
        import cbor2  # noqa: PLC0415 - only COSE envelopes need it

        if tag == _CBOR_TIME_TAG:
            raise KeyError(tag)
        raise cbor2.CBORDecodeError(f"unexpected tag {tag}")


def parse_jws(content: bytes) -> NotationEnvelope:
    """Parse a JWS in the flattened JSON serialization. Errors: SignatureRejected."""
    jws = decode_json(content, _Jws, "envelope")
    return NotationEnvelope(
        headers=decode_json(decode_base64(jws.protected, "header"), ProtectedHeaders, "header"),
        payload=decode_base64(jws.payload, "payload"),
        message=f"{jws.protected}.{jws.payload}".encode(),
        signature=decode_base64(jws.signature, "signature"),
        chain=jws.header.x5c,
    )


def parse_cose(content: bytes) -> NotationEnvelope:
    """Parse a tagged COSE_Sign1 message. Errors: SignatureRejected."""
    import cbor2  # noqa: PLC0415 - only COSE envelopes need it

    if not content.startswith(_COSE_SIGN1_TAG):
        raise SignatureRejected("malformed envelope: it is not a COSE_Sign1 message")
    try:
        parts = _decode_cbor(content[1:], tuple[bytes, dict[Any, Any], bytes, bytes])
        protected, unprotected, payload, signature = parts
        headers = {
            _COSE_LABELS.get(label, str(label)): value
            for label, value in _decode_cbor(protected, dict[int | str, Any]).items()
        }
        headers["alg"] = _COSE_ALGORITHMS.get(_convert(headers.get("alg"), int), "unknown")
        return NotationEnvelope(
            headers=_convert(headers, ProtectedHeaders),
            payload=payload,
            message=cbor2.dumps(["Signature1", protected, b"", payload]),
            signature=signature,
            chain=_convert(unprotected.get(_COSE_CHAIN_LABEL), _Chain),
        )
    except (cbor2.CBORError, msgspec.MsgspecError, ValueError) as error:
        raise SignatureRejected(f"malformed envelope: {error}") from error


def _decode_cbor(content: bytes, kind: Any) -> Any:
    import cbor2  # noqa: PLC0415 - only COSE envelopes need it

    value = cbor2.loads(
        content,
        semantic_decoders=_RefusedTags(),
        max_depth=_MAX_CBOR_DEPTH,
        allow_duplicate_keys=False,
    )
    return _convert(value, kind)


def _convert(value: object, kind: Any) -> Any:
    return msgspec.convert(value, kind, builtin_types=(bytes, datetime))

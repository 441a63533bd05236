"""Load cosign public keys, and verify signatures against them."""

from __future__ import annotations

import hashlib
from functools import lru_cache
from typing import Any

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from skep.api.errors import InvalidArgument
from skep.signatures.core.decoding import X509_ERRORS
from skep.signatures.core.pem import read_der_blocks

CosignKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey

CURVE_HASHES: dict[str, hashes.HashAlgorithm] = {
    "secp256r1": hashes.SHA256(),
    "secp384r1": hashes.SHA384(),
    "secp521r1": hashes.SHA512(),
}
_RSA_BITS = range(2048, 8193)
_ED25519_SIGNATURE_BYTES = 64


@lru_cache(64)
def load_public_key(text: str) -> CosignKey:
    """Parse one public key. Errors: InvalidArgument."""
    blocks = read_der_blocks(text, "PUBLIC KEY", "RSA PUBLIC KEY")
    if len(blocks) > 1:
        raise InvalidArgument(f"it contains {len(blocks)} keys: add a signer for each")
    try:
        key = serialization.load_der_public_key(blocks[0])
    except X509_ERRORS:
        raise InvalidArgument("it is not a public key: use the file cosign.pub") from None
    match key:
        case ec.EllipticCurvePublicKey() if key.curve.name in CURVE_HASHES:
            return key
        case rsa.RSAPublicKey() if key.key_size in _RSA_BITS:
            return key
        case ed25519.Ed25519PublicKey():
            return key
    raise InvalidArgument(
        "its type is not supported: use ECDSA (P-256, P-384, P-521), Ed25519, or RSA with 2048 to "
        "8192 bits"
    )


def encode_public_key(key: CosignKey) -> str:
    """Return a key in PEM, as cosign writes it."""
    key_format = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_bytes(serialization.Encoding.PEM, key_format).decode()


def fingerprint_key(key: CosignKey) -> str:
    """Return the truncated SHA-256 digest of the DER-encoded key."""
    key_format = serialization.PublicFormat.SubjectPublicKeyInfo
    der = key.public_bytes(serialization.Encoding.DER, key_format)
    return f"SHA256:{hashlib.sha256(der).hexdigest()[:16]}"


def is_signed_by(key: CosignKey, signature: bytes, message: bytes) -> bool:
    """Return whether a signature is valid under any algorithm that cosign uses for the key.

    cosign 2 hashes with SHA-256 for every curve, and signs with pure Ed25519. cosign 3 uses the
    curve's own hash, and Ed25519ph.
    """
    if isinstance(key, rsa.RSAPublicKey):
        return _is_valid(key, signature, message, padding.PKCS1v15(), hashes.SHA256())
    if isinstance(key, ed25519.Ed25519PublicKey):
        return _is_valid(key, signature, message) or _is_valid_ed25519ph(key, signature, message)
    algorithms = (CURVE_HASHES[key.curve.name], hashes.SHA256())
    return any(_is_valid(key, signature, message, ec.ECDSA(hash_)) for hash_ in algorithms)


def _is_valid(key: CosignKey, signature: bytes, message: bytes, *algorithm: Any) -> bool:
    try:
        key.verify(signature, message, *algorithm)
    except InvalidSignature:
        return False
    return True


def _is_valid_ed25519ph(key: ed25519.Ed25519PublicKey, signature: bytes, message: bytes) -> bool:
    """Verify with libsodium, because `cryptography` lacks this variant (RFC 8032, section 5.1)."""
    from nacl import bindings, exceptions  # noqa: PLC0415 - native library, rarely needed

    if len(signature) != _ED25519_SIGNATURE_BYTES:
        return False
    state = bindings.crypto_sign_ed25519ph_state()
    bindings.crypto_sign_ed25519ph_update(state, message)
    try:
        return bindings.crypto_sign_ed25519ph_final_verify(state, signature, key.public_bytes_raw())
    except exceptions.BadSignatureError:
        return False

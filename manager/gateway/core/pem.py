"""Read certificates and private keys from PEM text, and check that a TLS server can use them.

Error messages never quote the input, which contains private keys.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import partial
from math import lcm
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)
from msgspec import Struct

from skep.api.types.networking.gateway import MAX_PEM_BYTES
from skep.process.times import SECOND_NS

MAX_BYTES: Final = 64 * 1024
_MIN_RSA_BITS: Final = 2048
_CURVES: Final = ("secp256r1", "secp384r1", "secp521r1")
# `|(?!)` never matches. Possessive groups need it on Python before 3.11.5.
_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----((?:[^-]|-(?!----)|(?!))*+)-----END \1-----")
_PARSE_ERRORS: Final = (
    ValueError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


class UnusablePem(ValueError):
    """The PEM data is unusable.

    The message has no subject ("has no private key"); callers prepend the name of the source.
    """


class KeyMismatch(UnusablePem):
    """The private key matches none of the certificates."""


class CertificateBundle(Struct, frozen=True, kw_only=True):
    """A certificate chain (leaf first) and its private key in PEM.

    The other fields are the subject names and the validity period of the leaf certificate.
    unused_pairs: the number of additional key and certificate pairs, which are ignored.
    """

    pem: bytes
    names: tuple[str, ...]
    not_before_ns: int
    not_after_ns: int
    unused_pairs: int = 0

    def __repr__(self) -> str:
        return f"CertificateBundle(names={self.names})"

    def covers(self, host: str) -> bool:
        """Return whether the certificate is valid for a host name, which may be a wildcard."""
        return host in self.names or f"*.{host.partition('.')[2]}" in self.names


def read_bundle(*texts: bytes) -> CertificateBundle:
    """Parse a certificate chain and its private key, given in any order. Errors: UnusablePem."""
    certificates = read_certificates(*texts)
    keys = _read_keys(texts)
    try:
        pairs = [(c, key) for c in certificates for key in keys if _matches_key(c, key)]
        if pairs:
            leaf, key = max(pairs, key=lambda pair: pair[0].not_valid_after_utc)
            others = [
                certificate for certificate in certificates if not _matches_key(certificate, key)
            ]
            unused_pairs = len({id(other) for c, other in pairs if not _matches_key(c, key)})
            return _build_bundle(_build_chain(leaf, others), key, unused_pairs)
    except UnusablePem:
        raise
    except _PARSE_ERRORS:
        raise UnusablePem("has a damaged certificate") from None
    raise KeyMismatch("has a private key that does not match the certificate")


def read_certificates(*texts: bytes) -> list[x509.Certificate]:
    """Parse and deduplicate certificates. Errors: UnusablePem if invalid or absent."""
    blocks = dict.fromkeys(block for kind, block in _iter_blocks(texts) if kind == "CERTIFICATE")
    if not blocks:
        raise UnusablePem("has no certificate in PEM form (BEGIN CERTIFICATE)")
    try:
        return [x509.load_pem_x509_certificate(block) for block in blocks]
    except _PARSE_ERRORS:
        raise UnusablePem("has a damaged certificate") from None


def _iter_blocks(texts: Sequence[bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the type and content of each PEM block, without indentation and carriage returns."""
    for data in texts:
        if len(data) > MAX_BYTES:
            raise UnusablePem(f"has {len(data)} bytes; the limit is {MAX_BYTES}")
        is_utf16 = data.startswith((BOM_UTF16_LE, BOM_UTF16_BE))  # as PowerShell writes files
        for kind, body in _BLOCK.findall(data.decode("utf-16" if is_utf16 else "ascii", "replace")):
            block = "\n".join([f"-----BEGIN {kind}-----", *body.split(), f"-----END {kind}-----"])
            yield kind, block.encode()


def _read_keys(texts: Sequence[bytes]) -> list[PrivateKeyTypes]:
    blocks = [block for kind, block in _iter_blocks(texts) if kind.endswith("PRIVATE KEY")]
    if not blocks:
        raise UnusablePem("has no private key in PEM form (BEGIN PRIVATE KEY)")
    return [_read_key(block) for block in blocks]


def _read_key(block: bytes) -> PrivateKeyTypes:
    if block.startswith(b"-----BEGIN ENCRYPTED") or b"Proc-Type:" in block:
        raise UnusablePem("has an encrypted private key: decrypt it with `openssl pkey`")
    try:
        # The full validation tests primes, and would block the event loop for up to a second.
        key = load_pem_private_key(block, None, unsafe_skip_rsa_key_validation=True)
    except (*_PARSE_ERRORS, TypeError):
        raise UnusablePem("has a damaged private key, or one of an unknown kind") from None
    if isinstance(key, rsa.RSAPrivateKey) and not _is_consistent(key.private_numbers()):
        raise UnusablePem("has a damaged private key")
    return key


def _is_consistent(key: rsa.RSAPrivateNumbers) -> bool:
    public = key.public_numbers
    if min(key.p, key.q) < 2 or key.p * key.q != public.n:
        return False
    return key.d * public.e % lcm(key.p - 1, key.q - 1) == 1


def _matches_key(certificate: x509.Certificate, key: PrivateKeyTypes) -> bool:
    return certificate.public_key() == key.public_key()


def _build_chain(
    leaf: x509.Certificate, others: Sequence[x509.Certificate]
) -> list[x509.Certificate]:
    """Return the chain from the leaf towards the root, omitting unrelated certificates.

    If several issuers share a name, as with cross-signing, issuers whose key verifies the signature
    come first, in descending order of expiry.
    """
    chain, rest = [leaf], list(others)
    for certificate in chain:  # the list grows during iteration
        if certificate.issuer == certificate.subject:
            continue
        issuers = [other for other in rest if other.subject == certificate.issuer]
        if len(issuers) > 1:
            issuers.sort(key=partial(_rank_issuer, certificate), reverse=True)
        chain += issuers
        rest = [other for other in rest if other not in issuers]
    return chain


def _rank_issuer(certificate: x509.Certificate, issuer: x509.Certificate) -> tuple[bool, datetime]:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, TypeError, *_PARSE_ERRORS):
        return False, issuer.not_valid_after_utc
    return True, issuer.not_valid_after_utc


def _build_bundle(
    chain: Sequence[x509.Certificate], key: PrivateKeyTypes, unused_pairs: int
) -> CertificateBundle:
    for certificate in chain:
        _check_strength(certificate)
    leaf = chain[0]
    # The key would be serialized as plain RSA, so OpenSSL on the nodes would report a key mismatch.
    if leaf.public_key_algorithm_oid == x509.PublicKeyAlgorithmOID.RSASSA_PSS:
        raise UnusablePem("has an RSA-PSS key, which nodes cannot serve: use RSA or ECDSA")
    pem = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)
    pem += key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    if len(pem) > MAX_PEM_BYTES:
        raise UnusablePem(
            f"has a chain and key of {len(pem)} bytes; nodes serve at most {MAX_PEM_BYTES}"
        )
    return CertificateBundle(
        pem=pem,
        unused_pairs=unused_pairs,
        names=tuple(name.lower() for name in _read_subject_names(leaf)),
        not_before_ns=int(leaf.not_valid_before_utc.timestamp()) * SECOND_NS,
        not_after_ns=int(leaf.not_valid_after_utc.timestamp()) * SECOND_NS,
    )


def _check_strength(certificate: x509.Certificate) -> None:
    """Reject a certificate too weak for OpenSSL's default security level on Linux distributions."""
    key = certificate.public_key()
    if not (
        (isinstance(key, rsa.RSAPublicKey) and key.key_size >= _MIN_RSA_BITS)
        or (isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in _CURVES)
        or isinstance(key, ed25519.Ed25519PublicKey)
    ):
        raise UnusablePem(
            f"has a certificate with a weak or unusual key: use RSA with {_MIN_RSA_BITS} bits or "
            "more, P-256, P-384, P-521 or Ed25519"
        )
    digest = certificate.signature_hash_algorithm
    if digest and digest.name in ("md5", "sha1") and certificate.issuer != certificate.subject:
        raise UnusablePem(f"has a certificate that is signed with {digest.name}, which is too weak")


def _read_subject_names(leaf: x509.Certificate) -> list[str]:
    try:
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return [str(n.value) for n in leaf.subject.get_attributes_for_oid(x509.OID_COMMON_NAME)]
    addresses = names.get_values_for_type(x509.IPAddress)
    return [*names.get_values_for_type(x509.DNSName), *map(str, addresses)]

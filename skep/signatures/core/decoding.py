"""Decode the untrusted parts of signatures; every malformed input raises `SignatureRejected`."""

from __future__ import annotations

import base64
from typing import TypeVar

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from skep.api.errors import InvalidArgument
from skep.api.json_keys import check_value_count
from skep.signatures.core.errors import SignatureRejected

T = TypeVar("T")
ExtensionT = TypeVar("ExtensionT", bound=x509.ExtensionType)

X509_ERRORS = (
    KeyError,
    TypeError,
    ValueError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
)
"""The errors that `cryptography` raises for malformed keys, certificates and CRLs."""


def decode_json(text: bytes | str, kind: type[T], part: str) -> T:
    """Decode JSON as `kind`; `part` names it in the error."""
    try:
        data = text.encode() if isinstance(text, str) else text
        check_value_count(data)
        return msgspec.json.decode(data, type=kind)
    except (InvalidArgument, RecursionError, ValueError, msgspec.MsgspecError) as error:
        raise SignatureRejected(f"malformed {part}: {error}") from error


def decode_base64(text: str, part: str) -> bytes:
    """Decode base64 in the standard or the URL-safe alphabet, with or without padding."""
    standard = text.replace("-", "+").replace("_", "/")
    try:
        return base64.b64decode(standard + "=" * (-len(text) % 4), validate=True)
    except ValueError as error:
        raise SignatureRejected(f"malformed {part}: it is not base64") from error


def decode_certificate(der: bytes) -> x509.Certificate:
    """Decode a certificate completely, so that later use of its fields cannot fail."""
    try:
        certificate = x509.load_der_x509_certificate(der)
        # The library parses these fields on first use.
        _ = certificate.extensions, certificate.public_key(), certificate.issuer.rfc4514_string()
        _ = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        _ = certificate.subject.rfc4514_string()
    except X509_ERRORS as error:
        raise SignatureRejected("malformed certificate") from error
    return certificate


def find_extension(certificate: x509.Certificate, kind: type[ExtensionT]) -> ExtensionT | None:
    """Return the value of a certificate's extension; None if it has none of that kind."""
    values = (extension.value for extension in certificate.extensions)
    return next((value for value in values if isinstance(value, kind)), None)

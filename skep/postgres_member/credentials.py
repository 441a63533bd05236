"""Derives the members' certificate and database password from the group's secret."""

from __future__ import annotations

import base64
import hashlib
import hmac
from collections.abc import Iterable
from datetime import datetime, timezone

_SCRAM_ITERATIONS = 4096


def derive_password(secret: bytes) -> str:
    """Return the password of the members' role."""
    return hmac.digest(secret, b"password", "sha256").hex()


def derive_verifier(secret: bytes) -> str:
    """Return that password as PostgreSQL stores it (RFC 5803), so that no statement shows it."""
    salt = hmac.digest(secret, b"salt", "sha256")[:16]
    salted = hashlib.pbkdf2_hmac(
        "sha256", derive_password(secret).encode(), salt, _SCRAM_ITERATIONS
    )
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server_key = hmac.digest(salted, b"Server Key", "sha256")
    parts = (base64.b64encode(part).decode() for part in (salt, stored_key, server_key))
    return "SCRAM-SHA-256${}:{}${}:{}".format(_SCRAM_ITERATIONS, *parts)


def derive_certificate(secret: bytes, hosts: Iterable[str]) -> tuple[str, str]:
    """Return a certificate and its key as PEM.

    Ed25519 signs deterministically, so all members get the same certificate, and trust only it.
    Any change of its fields would split a group during an update.
    """
    # The short commands of this program do not need the large library.
    from cryptography import x509  # noqa: PLC0415
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415
    from cryptography.hazmat.primitives.asymmetric import ed25519  # noqa: PLC0415

    key = ed25519.Ed25519PrivateKey.from_private_bytes(hmac.digest(secret, b"key", "sha256"))
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "skep-member")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), serial_number=1)
        .not_valid_before(datetime(1970, 1, 2, tzinfo=timezone.utc))
        .not_valid_after(datetime(9999, 1, 1, tzinfo=timezone.utc))
        .add_extension(x509.SubjectAlternativeName(map(x509.DNSName, hosts)), critical=False)
        .sign(key, None)
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return certificate.public_bytes(pem).decode(), private.decode()

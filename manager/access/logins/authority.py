"""The CA of users' certificates. Port 2377 does not trust it.

A certificate holds only a name. Its rights come from the stored credential with its digest.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from skep.api.access.credentials import AUTHORITY_NAME
from skep.pki.certificates import build_key_usage, create_builder, to_pem
from skep.pki.keys import key_from_pem, key_to_pem, new_key

_BACKDATE: Final = timedelta(hours=1)  # for nodes whose clocks are behind the leader's
_AUTHORITY_VALIDITY: Final = timedelta(days=20 * 365)
_MAX_NAME_BYTES: Final = 64  # RFC 5280's limit for a common name


def create_authority(now_s: int) -> tuple[str, str]:
    """Return the certificate and the key of a new CA, in PEM."""
    key, name, now = new_key(), _to_name(AUTHORITY_NAME), datetime.fromtimestamp(now_s, UTC)
    certificate = (
        create_builder(name, key.public_key(), now - _BACKDATE, now + _AUTHORITY_VALIDITY)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return to_pem(certificate).decode(), key_to_pem(key).decode()


def sign_certificate(
    authority_key: str, key: ec.EllipticCurvePublicKey, user: str, now_s: int, expires_s: int
) -> x509.Certificate:
    """Return a client certificate for a user's key."""
    signer = key_from_pem(authority_key.encode())
    not_before = datetime.fromtimestamp(now_s, UTC) - _BACKDATE
    signer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    return (
        create_builder(_to_name(user), key, not_before, datetime.fromtimestamp(expires_s, UTC))
        .issuer_name(_to_name(AUTHORITY_NAME))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
        .add_extension(signer_id, critical=False)
        .sign(signer, hashes.SHA256())
    )


def _to_name(text: str) -> x509.Name:
    common_name = text.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])

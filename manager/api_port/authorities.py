"""Create the CAs of the API's TLS port, and sign the nodes' server certificates."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from manager.state.objects.cluster import ApiAuthorities, ApiAuthority
from skep.pki.certificates import build_key_usage, create_builder, load_certificate, to_pem
from skep.pki.keys import key_from_pem, key_to_pem, new_key
from skep.process.times import SECOND_NS

_BACKDATE: Final = timedelta(hours=1)  # for clients whose clocks are behind the leader's
_AUTHORITY_VALIDITY: Final = timedelta(days=20 * 365)
_VALIDITY: Final = timedelta(days=30)


def create_authorities(now_ns: int) -> ApiAuthorities:
    """Return a new CA for the managers' certificates, and one for the workers'."""
    managers = _create_authority("Skep managers", now_ns)
    fingerprint = load_certificate(managers.certificate.encode()).fingerprint(hashes.SHA256())
    return ApiAuthorities(
        managers=managers,
        workers=_create_authority("Skep workers", now_ns),
        fingerprint=fingerprint.hex(),
    )


def _create_authority(common_name: str, now_ns: int) -> ApiAuthority:
    key, now = new_key(), _to_datetime(now_ns)
    key_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    # Browsers look CAs up by their names, so the CAs of two clusters must not share one.
    name = _to_name(f"{common_name} {key_id.digest.hex()[:12]}")
    certificate = (
        create_builder(name, key.public_key(), now - _BACKDATE, now + _AUTHORITY_VALIDITY)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=True), critical=True)
        .add_extension(key_id, critical=False)
        .sign(key, hashes.SHA256())
    )
    return ApiAuthority(certificate=to_pem(certificate).decode(), key=key_to_pem(key).decode())


def sign_server_certificate(
    authority: ApiAuthority,
    key: ec.EllipticCurvePublicKey,
    node_id: str,
    names: Sequence[str],
    now_ns: int,
) -> str:
    """Return a certificate in PEM that is valid only for a server with these names."""
    signer, now = key_from_pem(authority.key.encode()), _to_datetime(now_ns)
    signer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    certificate = (
        create_builder(_to_name(f"Skep node {node_id}"), key, now - _BACKDATE, now + _VALIDITY)
        .issuer_name(load_certificate(authority.certificate.encode()).subject)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName(map(_to_general_name, names)), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(signer_id, critical=False)
        .sign(signer, hashes.SHA256())
    )
    return to_pem(certificate).decode()


def _to_general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _to_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _to_datetime(time_ns: int) -> datetime:
    return datetime.fromtimestamp(time_ns // SECOND_NS, UTC)

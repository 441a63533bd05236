"""Validate the certificate chain of a Notation signature, and check it against a signer's CRLs.

Nothing is downloaded, so a certificate with an OCSP responder or a CRL distribution point is
rejected unless the signer has a current certificate revocation list (CRL) from its issuer.

Source:  Notary Project specifications 1.1, signature-specification.md, "Certificate Requirements";
         RFC 5280, sections 5 and 6.3.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import lru_cache
from itertools import pairwise

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.x509 import verification
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID
from cryptography.x509.verification import Criticality, ExtensionPolicy

from skep.api.errors import InvalidArgument
from skep.api.types.distribution.trust import NotationSigner
from skep.signatures.core.decoding import X509_ERRORS, decode_certificate, find_extension
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.pem import read_der_blocks

_FORBIDDEN_KEY_USAGES = (
    "key_encipherment",
    "data_encipherment",
    "key_agreement",
    "key_cert_sign",
    "crl_sign",
)
_FORBIDDEN_PURPOSES = {
    ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE: "any purpose",
    ExtendedKeyUsageOID.SERVER_AUTH: "TLS servers",
    ExtendedKeyUsageOID.CLIENT_AUTH: "TLS clients",
    ExtendedKeyUsageOID.EMAIL_PROTECTION: "email",
    ExtendedKeyUsageOID.TIME_STAMPING: "time stamps",
    ExtendedKeyUsageOID.OCSP_SIGNING: "OCSP",
}


@lru_cache(64)
def load_authorities(text: str) -> tuple[x509.Certificate, ...]:
    """Parse the certificates of a trust store. Errors: InvalidArgument."""
    try:
        authorities = tuple(map(decode_certificate, read_der_blocks(text, "CERTIFICATE")))
    except SignatureRejected:
        raise InvalidArgument("it is not an X.509 certificate") from None
    for authority in authorities:
        if not _is_ca(authority) and authority.subject != authority.issuer:
            raise InvalidArgument(
                f"{describe_certificate(authority)} is neither a CA's nor self-signed: use the "
                "certificate of the CA that issued it"
            )
    return authorities


def build_trusted_chain(
    presented: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate], now: datetime
) -> list[x509.Certificate]:
    """Return a valid chain from the leaf, `presented[0]`, to a trusted CA.

    Errors:  SignatureRejected.
    """
    leaf, *intermediates = presented
    _check_leaf(leaf)
    # The library checks signatures, validity, path lengths, name constraints and critical
    # extensions. Its default policies are those of TLS.
    ca_policy = (
        ExtensionPolicy.permit_all()
        .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
        .require_present(x509.KeyUsage, Criticality.CRITICAL, _check_ca_key_usage)
    )
    verifier = (
        verification.PolicyBuilder()
        .store(verification.Store(list(authorities)))
        .time(now)
        .extension_policies(ca_policy=ca_policy, ee_policy=ExtensionPolicy.permit_all())
        .build_client_verifier()
    )
    try:
        return verifier.verify(leaf, intermediates).chain
    except (verification.VerificationError, *X509_ERRORS) as error:
        raise SignatureRejected(_explain_failure(presented, authorities, now, error)) from error


def describe_certificate(certificate: x509.Certificate) -> str:
    """Describe a certificate by its subject, for error messages."""
    return f'the certificate "{certificate.subject.rfc4514_string()}"'


def _check_leaf(leaf: x509.Certificate) -> None:
    name = describe_certificate(leaf)
    if _is_ca(leaf):
        raise SignatureRejected(f"{name} is a CA's, which may not sign images")
    usage = find_extension(leaf, x509.KeyUsage)
    if (
        usage is None
        or not leaf.extensions.get_extension_for_class(x509.KeyUsage).critical
        or not usage.digital_signature
        or any(getattr(usage, forbidden) for forbidden in _FORBIDDEN_KEY_USAGES)
    ):
        raise SignatureRejected(f"{name} needs the critical key usage digitalSignature alone")
    for purpose in find_extension(leaf, x509.ExtendedKeyUsage) or ():
        if purpose in _FORBIDDEN_PURPOSES:
            raise SignatureRejected(f"{name} is for {_FORBIDDEN_PURPOSES[purpose]}, not for code")


def _check_ca_key_usage(_policy: object, _certificate: object, usage: x509.KeyUsage) -> None:
    if not usage.key_cert_sign:
        raise ValueError("a CA lacks the key usage keyCertSign")


def _is_ca(certificate: x509.Certificate) -> bool:
    constraints = find_extension(certificate, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def _explain_failure(
    presented: Sequence[x509.Certificate],
    authorities: Sequence[x509.Certificate],
    now: datetime,
    error: Exception,
) -> str:
    """Explain an untrusted issuer or invalid dates; otherwise quote the library's error."""
    leaf_name = describe_certificate(presented[0])
    issuers = {certificate.issuer for certificate in presented}
    candidates = [authority for authority in authorities if authority.subject in issuers]
    if not any(_has_issued(ca, certificate) for ca in candidates for certificate in presented):
        return f"{leaf_name} was not issued by a trusted authority"
    for certificate in (*presented, *candidates):
        start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
        if not start <= now <= end:
            name = describe_certificate(certificate)
            return f"{name} is valid only from {start:%FT%TZ} to {end:%FT%TZ}"
    return f"the chain of {leaf_name} is invalid: {error}"


def _has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except (InvalidSignature, *X509_ERRORS):
        return False
    return True


@lru_cache(64)
def load_revocation_lists(text: str) -> tuple[x509.CertificateRevocationList, ...]:
    """Parse CRLs; the text may be empty. Errors: InvalidArgument."""
    blocks = read_der_blocks(text, "X509 CRL") if text else []
    try:
        crls = tuple(map(x509.load_der_x509_crl, blocks))
        is_partial = any(extension.critical for crl in crls for extension in crl.extensions)
        _ = [(crl.issuer, crl.next_update_utc) for crl in crls]  # parsed on first use
    except X509_ERRORS:
        raise InvalidArgument("it is not a certificate revocation list") from None
    if is_partial:
        raise InvalidArgument("delta and partitioned lists are not supported: use a complete list")
    return crls


def check_revocation(
    chain: Sequence[x509.Certificate], signer: NotationSigner, now: datetime
) -> list[datetime]:
    """Check each non-root certificate for revocation; return the expiries of the required CRLs.

    Errors:  SignatureRejected.
    """
    expiries = []
    for certificate, issuer in pairwise(chain):
        crls = [
            crl
            for crl in load_revocation_lists(signer.RevocationLists)
            if _is_issued_by(crl, issuer)
        ]
        serial = certificate.serial_number
        if any(crl.get_revoked_certificate_by_serial_number(serial) is not None for crl in crls):
            raise SignatureRejected(f"{describe_certificate(certificate)} is revoked")
        if signer.SkipRevocation or not _has_revocation_endpoint(certificate):
            continue
        next_update = max((crl.next_update_utc for crl in crls if crl.next_update_utc), default=now)
        if next_update <= now:
            raise SignatureRejected(
                f"{describe_certificate(certificate)} may be revoked: give the signer a current "
                "revocation list of its issuer, or let it skip revocation"
            )
        expiries.append(next_update)
    return expiries


def _is_issued_by(crl: x509.CertificateRevocationList, issuer: x509.Certificate) -> bool:
    try:
        # Chain validation has already rejected key types that cannot sign.
        return crl.issuer == issuer.subject and crl.is_signature_valid(issuer.public_key())  # type: ignore[arg-type]
    except X509_ERRORS:
        return False


def _has_revocation_endpoint(certificate: x509.Certificate) -> bool:
    services = find_extension(certificate, x509.AuthorityInformationAccess) or ()
    return find_extension(certificate, x509.CRLDistributionPoints) is not None or any(
        service.access_method == AuthorityInformationAccessOID.OCSP for service in services
    )

"""Check a certificate chain against the revocation lists (CRLs) of a signer.

Nothing is downloaded, so a certificate that names a revocation service is rejected unless the
signer has a current list of its issuer.
Source:  RFC 5280, sections 5 and 6.3.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from functools import lru_cache
from itertools import pairwise

from cryptography import x509
from cryptography.x509.oid import AuthorityInformationAccessOID

from skep.api.errors import InvalidArgument
from skep.api.types.signers import NotationSigner
from skep.signatures.core.decoding import X509_ERRORS, find_extension
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.notation.chain import name_certificate
from skep.signatures.core.pem import read_der_blocks


@lru_cache(64)
def load_revocation_lists(text: str) -> tuple[x509.CertificateRevocationList, ...]:
    """Parse CRLs; the text may be empty. Errors: InvalidArgument."""
    blocks = read_der_blocks(text, "X509 CRL") if text else []
    try:
        lists = tuple(map(x509.load_der_x509_crl, blocks))
        is_partial = any(extension.critical for crl in lists for extension in crl.extensions)
        _ = [(crl.issuer, crl.next_update_utc) for crl in lists]  # parsed on first use
    except X509_ERRORS:
        raise InvalidArgument("it is not a certificate revocation list") from None
    if is_partial:
        raise InvalidArgument("delta and partitioned lists are not supported: use a complete list")
    return lists


def check_revocation(
    chain: Sequence[x509.Certificate], signer: NotationSigner, now: datetime
) -> list[datetime]:
    """Check each certificate but the authority's; return when the lists that it needs expire.

    Errors:  SignatureRejected.
    """
    deadlines = []
    for certificate, issuer in pairwise(chain):
        lists = [
            crl
            for crl in load_revocation_lists(signer.RevocationLists)
            if _is_issued_by(crl, issuer)
        ]
        serial = certificate.serial_number
        if any(crl.get_revoked_certificate_by_serial_number(serial) is not None for crl in lists):
            raise SignatureRejected(f"{name_certificate(certificate)} is revoked")
        if signer.SkipRevocation or not _names_revocation_service(certificate):
            continue
        deadline = max((crl.next_update_utc for crl in lists if crl.next_update_utc), default=now)
        if deadline <= now:
            raise SignatureRejected(
                f"{name_certificate(certificate)} may be revoked: give the signer a current "
                "revocation list of its issuer, or let it skip revocation"
            )
        deadlines.append(deadline)
    return deadlines


def _is_issued_by(crl: x509.CertificateRevocationList, issuer: x509.Certificate) -> bool:
    try:
        # The chain's validation has refused keys that cannot sign.
        return crl.issuer == issuer.subject and crl.is_signature_valid(issuer.public_key())  # type: ignore[arg-type]
    except X509_ERRORS:
        return False


def _names_revocation_service(certificate: x509.Certificate) -> bool:
    services = find_extension(certificate, x509.AuthorityInformationAccess) or ()
    return find_extension(certificate, x509.CRLDistributionPoints) is not None or any(
        service.access_method == AuthorityInformationAccessOID.OCSP for service in services
    )

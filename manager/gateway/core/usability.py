"""Find the reasons why TLS clients would reject a certificate that the nodes can serve.

A *defect* makes every verifying client reject the certificate. A *caveat* affects only some.
Reasons are phrases such as "expired at …", to which callers prepend the certificate's name.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import lru_cache
from typing import Final, TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import AuthorityInformationAccessOID, ExtendedKeyUsageOID

from manager.gateway.core.certificate_secrets import describe_validity_error, format_time
from manager.gateway.core.pem import CertificateBundle
from skep.process.times import MINUTE_NS, SECOND_NS

E = TypeVar("E", bound=x509.ExtensionType)

# A certificate that was issued a moment ago may come from a machine whose clock is ahead.
_CLOCK_SKEW_NS: Final = 5 * MINUTE_NS


def list_defects(bundle: CertificateBundle, now_ns: int) -> list[str]:
    """Return the reasons why all clients reject a certificate."""
    is_within_skew = now_ns < bundle.not_before_ns <= now_ns + _CLOCK_SKEW_NS
    validity_error = "" if is_within_skew else describe_validity_error(bundle, now_ns)
    chain = _parse_chain(bundle.pem)
    defects = [
        validity_error,
        _describe_usage_defect(chain[0]),
        _describe_issuer_defect(chain, now_ns),
    ]
    return list(filter(None, defects))


def list_caveats(bundle: CertificateBundle) -> list[str]:
    """Return the reasons why some clients reject a certificate."""
    return list(_iter_caveats(bundle, _parse_chain(bundle.pem)))


def find_regression(
    old: CertificateBundle, new: CertificateBundle, now_ns: int, *, needs_full_chain: bool
) -> str:
    """Return why clients that accept `old` would reject `new`, or "".

    needs_full_chain:  count a missing intermediate, although the clients may have it.
    """
    if old.pem == new.pem or list_defects(old, now_ns):
        return ""
    if defects := list_defects(new, now_ns):
        return defects[0]
    old_chain, new_chain = _parse_chain(old.pem), _parse_chain(new.pem)
    intermediates = [c.subject for c in old_chain[1:] if not _is_self_issued(c)]
    if needs_full_chain and intermediates and _lacks_issuer(new_chain):
        leaf = new_chain[0]
        if leaf.issuer in intermediates or _has_issuer_url(leaf):
            return "lacks the intermediate certificate (use the full chain)"
    return ""


def list_downgrades(old: CertificateBundle, new: CertificateBundle) -> list[str]:
    """Return the ways in which `new` may be worse than `old`."""
    old_chain, new_chain = _parse_chain(old.pem), _parse_chain(new.pem)
    downgrades = []
    if _is_self_issued(new_chain[0]) and not _is_self_issued(old_chain[0]):
        downgrades.append("is self-signed, unlike the one that it replaces")
    if _lacks_issuer(new_chain) and any(not _is_self_issued(c) for c in old_chain[1:]):
        downgrades.append("has no intermediate certificate, unlike the one that it replaces")
    if new.not_after_ns < old.not_after_ns:
        expiry = format_time(new.not_after_ns)
        downgrades.append(f"expires at {expiry}, before the one that it replaces")
    return downgrades


@lru_cache(maxsize=256)
def _parse_chain(pem: bytes) -> Sequence[x509.Certificate]:
    return x509.load_pem_x509_certificates(pem)


def _describe_usage_defect(leaf: x509.Certificate) -> str:
    purposes = _find_extension(leaf, x509.ExtendedKeyUsage)
    allowed = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    if purposes is not None and allowed.isdisjoint(purposes):
        return "is not for servers: its extended key usage lacks serverAuth"
    usage = _find_extension(leaf, x509.KeyUsage)
    if usage and not (usage.digital_signature or usage.key_encipherment or usage.key_agreement):
        return "is not for TLS: its key usage lacks digitalSignature"
    return ""


def _describe_issuer_defect(chain: Sequence[x509.Certificate], now_ns: int) -> str:
    """Describe a defect of the leaf's direct issuer; clients may build other paths beyond it."""
    leaf = chain[0]
    if _is_self_issued(leaf) or len(chain) == 1 or _is_self_issued(issuer := chain[1]):
        return ""
    try:
        leaf.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return "is not signed by the intermediate certificate in its chain"
    except (ValueError, TypeError, UnsupportedAlgorithm):  # the signature cannot be checked
        pass
    if now_ns >= (not_after_ns := _to_ns(issuer.not_valid_after_utc)):
        return f"has an intermediate certificate that expired at {format_time(not_after_ns)}"
    if now_ns + _CLOCK_SKEW_NS < (not_before_ns := _to_ns(issuer.not_valid_before_utc)):
        return f"has an intermediate certificate that starts at {format_time(not_before_ns)}"
    return ""


def _iter_caveats(bundle: CertificateBundle, chain: Sequence[x509.Certificate]) -> Iterator[str]:
    leaf, key = chain[0], chain[0].public_key()
    if bundle.unused_pairs:
        kind = "an RSA" if isinstance(key, rsa.RSAPublicKey) else "an elliptic-curve"
        yield (
            "is one of several pairs: only the one that expires last is served, and it has "
            f"{kind} key"
        )
    if _find_extension(leaf, x509.SubjectAlternativeName) is None:
        yield "has no subject alternative name, which browsers and Go require"
    is_p521 = isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp521r1"
    if is_p521 or isinstance(key, ed25519.Ed25519PublicKey):
        yield "has a key that some browsers do not support: use RSA, P-256 or P-384"
    usage = _find_extension(leaf, x509.KeyUsage)
    if usage and not usage.digital_signature and not _describe_usage_defect(leaf):
        yield "lacks the key usage digitalSignature, which browsers require"
    if _lacks_issuer(chain) and _has_issuer_url(leaf):
        yield "has no intermediate certificate: unless a root signed it, use the full chain"


def _lacks_issuer(chain: Sequence[x509.Certificate]) -> bool:
    return len(chain) == 1 and not _is_self_issued(chain[0])


def _is_self_issued(certificate: x509.Certificate) -> bool:
    return certificate.issuer == certificate.subject


def _has_issuer_url(leaf: x509.Certificate) -> bool:
    """Return whether a leaf has a CA Issuers URL (AIA), as certificates from public CAs do."""
    access = _find_extension(leaf, x509.AuthorityInformationAccess) or ()
    return any(item.access_method == AuthorityInformationAccessOID.CA_ISSUERS for item in access)


def _find_extension(certificate: x509.Certificate, kind: type[E]) -> E | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _to_ns(time: datetime) -> int:
    return int(time.timestamp()) * SECOND_NS

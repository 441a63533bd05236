"""Configure TLS contexts to trust CA certificates as Go's `crypto/x509` does."""

from __future__ import annotations

import re
import ssl

_CERTIFICATE = re.compile(
    rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL | re.ASCII
)


def allow_partial_chain(context: ssl.SSLContext) -> None:
    """Accept every trusted certificate as a trust anchor, even an intermediate CA's.

    By default, OpenSSL requires a self-signed root, which users have no reason to provide. Python
    3.13 also rejects CAs without the key usage extension, which `openssl req -x509` omits.
    """
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT


def add_ca_certificates(context: ssl.SSLContext, document: bytes) -> int:
    """Trust the certificates in a PEM document; return their number.

    Ignores other content, and broken certificates among valid ones.
    """
    count = 0
    for match in _CERTIFICATE.finditer(document):
        try:
            context.load_verify_locations(cadata=match[0].decode("ascii"))
        except (ssl.SSLError, ValueError):
            continue
        count += 1
    return count

"""Create the TLS contexts of outbound HTTP clients."""

from __future__ import annotations

import re
import ssl

_CERTIFICATE = re.compile(
    rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL | re.ASCII
)


class NoCaCertificate(ValueError):
    """The given CAs contain no certificate in PEM format."""


def create_client_context(
    ca_pem: bytes = b"", *, ca_file: str = "", keeps_system_cas: bool = False, verify: bool = True
) -> ssl.SSLContext:
    """Return a context that trusts the given CAs, or the system's if none are given.

    Loading the system's CAs blocks for 30 ms.
    Errors:  NoCaCertificate; OSError if `ca_file` is unusable.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    allow_partial_chain(context)
    if ca_pem and not add_ca_certificates(context, ca_pem):
        raise NoCaCertificate("the CA contains no certificate in PEM format")
    if ca_file:
        context.load_verify_locations(ca_file)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif keeps_system_cas or not (ca_pem or ca_file):
        context.load_default_certs()
    return context


def load_client_certificate(context: ssl.SSLContext, cert_file: str, key_file: str = "") -> None:
    """Load a client certificate. Errors: OSError, including when the key is encrypted."""
    # Pass an empty password, or OpenSSL would prompt on the terminal for an encrypted key.
    context.load_cert_chain(cert_file, key_file or None, password=b"")


def allow_partial_chain(context: ssl.SSLContext) -> None:
    """Accept every trusted certificate as a trust anchor, even an intermediate CA's.

    By default, OpenSSL requires a self-signed root, which users have no reason to provide. Python
    3.13 also rejects CAs without the key usage extension, which `openssl req -x509` omits.
    """
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT


def add_ca_certificates(context: ssl.SSLContext, document: bytes) -> int:
    """Trust the certificates in a PEM document, and return how many were loaded.

    Malformed certificates and any other content are skipped.
    """
    count = 0
    for match in _CERTIFICATE.finditer(document):
        try:
            context.load_verify_locations(cadata=match[0].decode("ascii"))
        except (ssl.SSLError, ValueError):
            continue
        count += 1
    return count

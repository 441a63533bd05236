"""Self-signed certificates, and a client that fetches the served certificate."""

from __future__ import annotations

import asyncio
import ssl
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from skep.api.types.networking.gateway import HostCertificate
from tests.integration.node.gateway.harness import GATEWAY


def new_certificate(name: str, *, is_large: bool = False) -> HostCertificate:
    """Return a key and its certificate; a large one has RSA with 4,096 bits and a long chain."""
    key = (
        rsa.generate_private_key(65537, 4096)
        if is_large
        else ec.generate_private_key(ec.SECP256R1())
    )
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now = datetime.now(UTC)
    certificate = x509.CertificateBuilder(
        subject, subject, key.public_key(), x509.random_serial_number(), now, now + timedelta(1)
    ).sign(key, hashes.SHA256())
    chain = [certificate.public_bytes(Encoding.PEM)] * (10 if is_large else 1)
    key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return HostCertificate(names=(name,), pem=b"\n".join([key_pem, *chain]))


def without_verification() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def served_certificate(name: str) -> bytes:
    """Return the certificate that port 443 shows for a name, as PEM."""
    _, writer = await asyncio.open_connection(
        GATEWAY, 443, ssl=without_verification(), server_hostname=name
    )
    certificate = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    return ssl.DER_cert_to_PEM_cert(certificate).encode()

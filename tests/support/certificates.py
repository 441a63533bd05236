"""Certificates for TLS, made by openssl for one test run."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path


def make_certificates(directory: Path, address: str = "127.0.0.1") -> Path:
    """Create ca.pem, and {server,client}{,-key}.pem for an address; return the directory.

    Also create issuing.pem, an intermediate CA under ca.pem, and below{,-key}.pem, which it signs.
    """

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=directory, check=True, capture_output=True)

    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    openssl("req", "-x509", *key, "-keyout", "ca-key.pem", "-out", "ca.pem", "-subj", "/CN=ca",
            "-days", "2")  # fmt: skip
    (directory / "ext").write_text(f"subjectAltName=IP:{address}\n")
    (directory / "authority").write_text("basicConstraints=critical,CA:TRUE\n")
    for name, issuer, extensions in (
        ("server", "ca", "ext"),
        ("client", "ca", "ext"),
        ("issuing", "ca", "authority"),
        ("below", "issuing", "ext"),
    ):
        openssl("req", *key, "-keyout", f"{name}-key.pem", "-out", f"{name}.csr",
                "-subj", f"/CN={name}")  # fmt: skip
        openssl("x509", "-req", "-in", f"{name}.csr", "-CA", f"{issuer}.pem", "-CAkey",
                f"{issuer}-key.pem", "-CAcreateserial", "-out", f"{name}.pem",
                "-extfile", extensions)  # fmt: skip
    return directory


def create_context(
    ca: Path | str, purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH
) -> ssl.SSLContext:
    """Return a context that trusts a CA from here. Like many, it lacks the key usage extension."""
    context = ssl.create_default_context(purpose, cafile=ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context

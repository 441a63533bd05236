"""Load in-memory credentials into the `ssl` module, which only reads certificates from files."""

from __future__ import annotations

import os
import ssl

from pki.channels import Credentials


def load_credentials(context: ssl.SSLContext, credentials: Credentials) -> None:
    """Load a certificate into a TLS context without writing its key to disk."""
    with os.fdopen(os.memfd_create("certificate", os.MFD_CLOEXEC), "wb") as file:
        file.write(credentials.chain + credentials.key)
        file.flush()
        context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")

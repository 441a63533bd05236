"""Load in-memory credentials into the `ssl` module, which only reads certificates from files."""

from __future__ import annotations

import ssl

from pki.channels import Credentials
from process.memory_files import open_memory_file


def load_credentials(context: ssl.SSLContext, credentials: Credentials) -> None:
    """Load a certificate into a TLS context without writing its key to disk."""
    with open_memory_file(credentials.chain + credentials.key) as path:
        context.load_cert_chain(path)

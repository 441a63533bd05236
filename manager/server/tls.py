"""TLS configuration of the gRPC server, with hot reloading of its certificate and roots."""

from __future__ import annotations

import ssl
from dataclasses import replace

from skep.pki.channels import Credentials
from skep.pki.ssl_context import create_cluster_context, load_credentials
from skep.pki.trust import TrustStore


class ServerTLS:
    """The gRPC server's certificate and trusted roots. Clients must present a trusted certificate.

    Established connections stay open, and `rpc_auth.py` checks their calls against the current
    roots.
    """

    def __init__(self, credentials: Credentials, trust: TrustStore) -> None:
        self._context = _build_context(credentials, trust)

    def get_context(self) -> ssl.SSLContext:
        """Return the configuration for a new connection."""
        return self._context

    def update(self, credentials: Credentials, trust: TrustStore) -> None:
        """Use this certificate and these roots from the next handshake on."""
        self._context = _build_context(credentials, trust)


def _build_context(credentials: Credentials, trust: TrustStore) -> ssl.SSLContext:
    """Build the configuration. The served chain includes the root certificates.

    A joining node looks in the chain for the root whose digest is in its join token.
    """
    context = create_cluster_context(is_server=True)
    context.verify_mode = ssl.CERT_REQUIRED
    context.num_tickets = 0  # a resumed session would skip certificate verification
    context.load_verify_locations(cadata=trust.bundle().decode())
    load_credentials(context, replace(credentials, chain=credentials.chain + trust.roots_pem()))
    return context

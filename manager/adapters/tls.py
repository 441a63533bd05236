"""TLS configuration of the gRPC server, with hot reloading of its certificate and roots."""

from __future__ import annotations

from collections import deque

import grpc

from pki.channels import Credentials
from pki.trust import TrustStore


class ServerTLS:
    """The gRPC server's certificate and trusted roots. Clients must present a trusted certificate.

    gRPC fetches the configuration at every handshake, from its own thread. Established connections
    stay open, and `manager.rpc.auth` checks their calls against the current roots.
    """

    def __init__(self, credentials: Credentials, trust: TrustStore) -> None:
        self._initial = _build_configuration(credentials, trust)
        self._updates: deque[grpc.ServerCertificateConfiguration] = deque(maxlen=1)

    def credentials(self) -> grpc.ServerCredentials:
        """Return the credentials for `add_secure_port`."""
        return grpc.dynamic_ssl_server_credentials(
            self._initial,
            self._fetch,  # type: ignore[arg-type]  # may return None, unlike in the stubs
            require_client_authentication=True,
        )

    def update(self, credentials: Credentials, trust: TrustStore) -> None:
        """Use this certificate and these roots from the next handshake on."""
        self._updates.append(_build_configuration(credentials, trust))

    def _fetch(self) -> grpc.ServerCertificateConfiguration | None:
        try:
            return self._updates.pop()  # atomic, so that no update is lost between two threads
        except IndexError:
            return None


def _build_configuration(
    credentials: Credentials, trust: TrustStore
) -> grpc.ServerCertificateConfiguration:
    """Build the configuration. The served chain includes the root certificates.

    A joining node looks in the chain for the root whose digest is in its join token.
    """
    chain = credentials.chain + trust.roots_pem()
    return grpc.ssl_server_certificate_configuration(
        [(credentials.key, chain)], root_certificates=trust.bundle()
    )

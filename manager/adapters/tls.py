"""The server's TLS settings: a certificate and trusted roots that change while it serves."""

from __future__ import annotations

from collections import deque

import grpc

from pki.channels import Credentials
from pki.trust import Trust


class ServerTLS:
    """The gRPC server's certificate and trusted roots. Clients must present a trusted certificate.

    gRPC requests the settings at every handshake, from its own thread. Open connections stay, and
    `manager.rpc.auth` checks their calls against the current trust.
    """

    def __init__(self, credentials: Credentials, trust: Trust) -> None:
        self._initial = _configuration(credentials, trust)
        self._updates: deque[grpc.ServerCertificateConfiguration] = deque(maxlen=1)

    def credentials(self) -> grpc.ServerCredentials:
        """Return the credentials for `add_secure_port`."""
        return grpc.dynamic_ssl_server_credentials(
            self._initial,
            self._fetch,  # type: ignore[arg-type]  # None means: as before; the stubs forget it
            require_client_authentication=True,
        )

    def update(self, credentials: Credentials, trust: Trust) -> None:
        """Use this certificate and these roots from the next handshake on."""
        self._updates.append(_configuration(credentials, trust))

    def _fetch(self) -> grpc.ServerCertificateConfiguration | None:
        try:
            return self._updates.pop()  # atomic, so that no update is lost between two threads
        except IndexError:
            return None


def _configuration(credentials: Credentials, trust: Trust) -> grpc.ServerCertificateConfiguration:
    """Return the certificate followed by the roots: joining nodes search them for their token's."""
    chain = credentials.chain + trust.roots_pem()
    return grpc.ssl_server_certificate_configuration(
        [(credentials.key, chain)], root_certificates=trust.bundle()
    )

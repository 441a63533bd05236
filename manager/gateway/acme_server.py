"""The interface through which the certificate loop calls an ACME server (RFC 8555)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, TypeAlias

from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import OrderProgress, RenewalInfo


class AcmeServer(Protocol):
    """One account at one ACME server. The methods block, and are called one at a time.

    Errors:  AcmeError.
    """

    def place_order(self, host: str, replaced_pem: bytes = b"") -> str:
        """Order a certificate; return the order's URL. A wildcard includes its apex.

        replaced_pem: the certificate of this CA that the order renews, if any.
        """
        ...

    def read_order(self, url: str) -> OrderProgress:
        """Return an order's progress. An invalid order raises AcmeError with the CA's reason."""
        ...

    def answer_challenge(self, url: str) -> None:
        """Notify the ACME server that a challenge is ready for validation."""
        ...

    def finalize(self, url: str, host: str, key: bytes) -> None:
        """Finalize a ready order by submitting a CSR for `key`, a private key in PEM."""
        ...

    def download(self, url: str) -> bytes:
        """Return the chain of a valid order in PEM."""
        ...

    def fetch_renewal_info(self, pem: bytes) -> RenewalInfo:
        """Fetch a certificate's ACME Renewal Information (ARI, RFC 9773)."""
        ...


ConnectAcme: TypeAlias = Callable[[AcmeSettings, bytes], AcmeServer]
"""Creates a client for the configured ACME server, given an account key in PEM. May block."""

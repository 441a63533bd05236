"""The requests to an ACME server that the certificate loop needs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, TypeAlias

from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import OrderProgress, RenewalInfo


class AcmeServer(Protocol):
    """One account at one ACME server. The methods block, and are called one at a time.

    Errors:  AcmeError.
    """

    def place_order(self, host: str) -> str:
        """Order a certificate; return the order's address."""
        ...

    def read_order(self, url: str) -> OrderProgress:
        """Return an order's progress. An invalid order is a refusal, with its reason."""
        ...

    def answer_challenge(self, url: str) -> None:
        """Tell the ACME server that it can fetch the response to an HTTP challenge."""
        ...

    def finalize(self, url: str, host: str, key: bytes) -> None:
        """Request the certificate of a ready order, for a private key in PEM."""
        ...

    def download(self, url: str) -> bytes:
        """Return the chain of a valid order in PEM."""
        ...

    def advise(self, pem: bytes) -> RenewalInfo:
        """Return the ACME server's advice on the renewal of a certificate."""
        ...


ConnectAcme: TypeAlias = Callable[[AcmeSettings, bytes], AcmeServer]
"""Returns the ACME server of the settings, for an account key in PEM. It may block."""

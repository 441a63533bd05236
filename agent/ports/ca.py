"""The cluster's certificate authority, from a node's side."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from pki.channels import Credentials
from pki.tokens import JoinToken


@dataclass(frozen=True, slots=True)
class Answer:
    """An unchecked certificate: its PEM chain, and the trusted roots."""

    chain: bytes
    roots: bytes


class Authority(Protocol):
    """Requests to one manager's authority.

    All calls raise Unavailable without an answer, or the reason of a refusal.
    """

    async def admit(
        self, address: str, token: JoinToken, request: bytes, availability: str
    ) -> Answer:
        """Request a joining node's first certificate for a signing request.

        Errors:  FingerprintMismatch, InvalidJoinToken, BadCertificate if this machine's clock is
                 wrong.
        """
        ...

    async def issue(self, address: str, credentials: Credentials, request: bytes) -> Answer:
        """Request the next certificate of the node that has these credentials."""
        ...

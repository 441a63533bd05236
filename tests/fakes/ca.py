"""A fake CA that signs every request immediately."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime

from agent.swarm.ports.certificates import CertificateResponse
from manager.ca.core.signer import SigningCa
from manager.ca.local_issuer import LocalIssuer
from skep.api.errors import SkepError, Unavailable
from skep.api.swarm_errors import FingerprintMismatch, InvalidJoinToken
from skep.pki.certificates import CertificateRole, Identity, load_certificate, to_der
from skep.pki.channels import Credentials
from skep.pki.tokens import JoinToken, root_digest

HOUR_NS = 3600 * 10**9


class FakeCaClient:
    """Implements `CaClient`; every address is a manager, unless it is in `dead` or `refusing`."""

    def __init__(self, now_ns: int) -> None:
        self.now = datetime.fromtimestamp(now_ns / 1e9, UTC)
        self.issuer = LocalIssuer(lambda: self.now)
        self.root = self.issuer.new_root()
        self.bridge = ""
        self.roots = self.root.certificate.encode()
        self.token = self.issuer.new_token(self.root.certificate)
        self.role = CertificateRole.WORKER
        self.node_id = "node1"
        self.life_ns = 100 * 24 * HOUR_NS
        self.dead: set[str] = set()
        self.refusing: dict[str, SkepError] = {}
        self.requests: list[IssueRequest] = []
        self.received = asyncio.Event()

    async def issue_with_token(
        self, address: str, token: JoinToken, request: bytes, availability: str
    ) -> CertificateResponse:
        """Check the token as the real CA does, and sign."""
        self._check_reachable(address)
        if token.root_digest != root_digest(to_der(load_certificate(self.roots))):
            raise FingerprintMismatch(token.root_digest.hex())
        if token.text() != self.token:
            raise InvalidJoinToken
        return self._sign(IssueRequest(address, request, token.text(), availability))

    async def renew(
        self, address: str, credentials: Credentials, request: bytes, token: str = ""
    ) -> CertificateResponse:
        """Sign for the node and the role that the test set."""
        return self._sign(IssueRequest(address, request))

    def _sign(self, request: IssueRequest) -> CertificateResponse:
        self.requests.append(request)
        self.received.set()
        self._check_reachable(request.address)
        identity = Identity(self.node_id, self.role, "cluster1")
        signer = SigningCa(self.root.certificate, self.root.key, self.bridge)
        chain = self.issuer.issue(signer, request.request, identity, self.life_ns)
        return CertificateResponse(chain, self.roots)

    def _check_reachable(self, address: str) -> None:
        if address in self.refusing:
            raise self.refusing[address]
        if address in self.dead:
            raise Unavailable(f"{address} does not answer")


@dataclass
class IssueRequest:
    """A request for a certificate."""

    address: str
    request: bytes
    token: str = ""
    availability: str = ""

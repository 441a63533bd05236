"""Interfaces to the node's TLS certificate: its storage, its renewal, and the cluster's CA."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from skep.api.errors import SkepError
from skep.api.types.nodes import NodeRole, TLSInfo
from skep.pki.channels import Credentials
from skep.pki.keyring import KeyFile
from skep.pki.tokens import JoinToken

# Returns the managers' current addresses, in order of preference.
ManagerAddresses = Callable[[], Sequence[str]]


class Certificates(Protocol):
    """The certificate of this node, in memory and on disk."""

    @property
    def node_id(self) -> str:
        """The node's id; "" without a certificate."""
        ...

    @property
    def role(self) -> NodeRole | None:
        """The role in the certificate, which is known even while the key is locked."""
        ...

    @property
    def credentials(self) -> Credentials | None:
        """The node's credentials; None without a certificate, or while its key is locked."""
        ...

    @property
    def expiry_s(self) -> float:
        """The certificate's expiry in seconds since the epoch; 0 without one."""
        ...

    @property
    def is_expired(self) -> bool:
        """Whether the certificate has expired."""
        ...

    @property
    def renewal_error(self) -> SkepError | None:
        """Why the last renewal has failed; None once the node has a new certificate."""
        ...

    def tls_info(self) -> TLSInfo:
        """Return the trusted roots, and the issuer of the node's certificate."""
        ...

    async def load(self) -> None:
        """Read the certificate from disk. Errors: Internal if it is damaged."""
        ...

    async def unlock(self, unlock_key: str) -> None:
        """Decrypt the key of a locked manager. Errors: InvalidUnlockKey."""
        ...

    async def join(self, remotes: Sequence[str], token: str, availability: str) -> None:
        """Obtain the node's first certificate from one of these managers.

        Errors:  Unavailable if none of them responds; InvalidArgument and others if they refuse.
        """
        ...

    async def run_renewal(self, managers: ManagerAddresses) -> None:
        """Renew the certificate when it is due or requested, until cancelled."""
        ...

    async def renew_with_token(self, remotes: Sequence[str], token: str) -> None:
        """Renew an expired certificate that the managers renew only with a join token.

        Errors:  AlreadyInSwarm for another swarm's token; otherwise as `join`, and SwarmLocked.
        """
        ...

    def request_renewal(self) -> None:
        """Trigger an immediate renewal, for example after a role change or a CA rotation."""
        ...

    async def update_roots(self, roots: bytes) -> None:
        """Replace the trusted roots, in PEM; `save_roots` stores them."""
        ...

    async def save_roots(self) -> bool:
        """Store the trusted roots if they have changed; return whether the disk has them."""
        ...

    async def changed(self) -> None:
        """Wait for the next change of certificate, key or trusted roots."""
        ...

    async def decrypt_key(self, delete_manager_keys: Callable[[], Awaitable[None]]) -> None:
        """On demotion, store the node's key unencrypted, and then call `delete_manager_keys`.

        The order matters, because the manager's keys contain the passphrase of the node's key.
        """
        ...


@dataclass(frozen=True, slots=True)
class SourceAddress:
    """The source address of a connection, as seen by a manager.

    direct_addresses:  the manager's addresses (host:port) at which nodes and tunnels reach it;
                       empty if the caller may be behind NAT.
    wireguard_port:    0 while WireGuard is off.
    """

    source: str
    direct_addresses: tuple[str, ...] = ()
    wireguard_port: int = 0


@dataclass(frozen=True, slots=True)
class CertificateResponse:
    """The CA's unverified response: the certificate chain and the root CAs, in PEM."""

    chain: bytes
    roots: bytes


class CaClient(Protocol):
    """Requests certificates from a manager's CA.

    All calls raise Unavailable if the manager does not respond, or the error that the CA returns.
    """

    async def issue_with_token(
        self, address: str, token: JoinToken, csr: bytes, availability: str
    ) -> CertificateResponse:
        """Request a joining node's first certificate, authenticating with the join token.

        Errors:  FingerprintMismatch, InvalidJoinToken, BadCertificate if this machine's clock is
                 wrong.
        """
        ...

    async def renew(
        self, address: str, credentials: Credentials, csr: bytes, token: str = ""
    ) -> CertificateResponse:
        """Request a renewed certificate with the node's credentials, and perhaps a join token."""
        ...


class NodeCertificateStore(Protocol):
    """The node's certificate and key on disk. On a manager, node.key is encrypted.

    All calls raise Internal for a disk failure, BadCertificate or UnusableKey for corrupt files.
    """

    async def read_certificates(self) -> tuple[bytes, bytes] | None:
        """Return the trusted roots and the chain in PEM; None if there is no certificate."""
        ...

    async def load(self, passphrase: bytes | None) -> Credentials:
        """Return the node's credentials. An encrypted key needs the passphrase."""
        ...

    async def is_key_encrypted(self) -> bool:
        """Return whether the key is encrypted."""
        ...

    async def replace(self, credentials: Credentials, passphrase: bytes | None) -> None:
        """Replace all stored credentials atomically."""
        ...

    async def replace_roots(self, roots: bytes) -> None:
        """Replace the trusted roots."""
        ...

    async def change_passphrase(self, old: bytes | None, new: bytes | None) -> None:
        """Re-encrypt the key with the `new` passphrase; None means unencrypted."""
        ...

    async def read_manager_keys(self) -> KeyFile | None:
        """Return the local manager's keys, still encrypted; None if there are none."""
        ...

    async def load_or_create_join_csr(self) -> tuple[bytes, bytes]:
        """Return the key and the signing request (CSR) for a join, in PEM.

        They stay on disk until the join is complete.
        """
        ...

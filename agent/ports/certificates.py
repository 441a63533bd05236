"""Interface to the node's TLS certificate, its trusted root CAs, and certificate renewal."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from skep.api.types.nodes import NodeRole, TLSInfo
from skep.pki.channels import Credentials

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

    def request_renewal(self) -> None:
        """Trigger an immediate renewal, for example after a role change or a CA rotation."""
        ...

    async def update_roots(self, roots: bytes) -> None:
        """Replace the trusted roots, in PEM."""
        ...

    async def changed(self) -> None:
        """Wait for the next change of certificate, key or trusted roots."""
        ...

    async def decrypt_key(self, delete_manager_keys: Callable[[], Awaitable[None]]) -> None:
        """On demotion, store the node's key unencrypted, and then call `delete_manager_keys`.

        The order matters, because the manager's keys contain the passphrase of the node's key.
        """
        ...

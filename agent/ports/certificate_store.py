"""Interface to the storage of a node's TLS certificate and private key."""

from __future__ import annotations

from typing import Protocol

from skep.pki.channels import Credentials
from skep.pki.keyring import KeyFile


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

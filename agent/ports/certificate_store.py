"""Storage of a node's certificate."""

from __future__ import annotations

from typing import Protocol

from pki.channels import Credentials
from pki.keyring import KeyFile


class CertificateStore(Protocol):
    """The certificate on disk. While a local manager has keys, node.key is encrypted.

    All calls raise Internal for a disk failure, BadCertificate or UnusableKey for damage.
    """

    async def read_public(self) -> tuple[bytes, bytes] | None:
        """Return roots and chain in PEM, which need no key; None if there are none."""
        ...

    async def load(self, passphrase: bytes | None) -> Credentials:
        """Return the node's credentials. An encrypted key needs the passphrase."""
        ...

    async def is_sealed(self) -> bool:
        """Return whether the key is encrypted."""
        ...

    async def replace(self, credentials: Credentials, passphrase: bytes | None) -> None:
        """Replace all stored credentials in one step."""
        ...

    async def replace_roots(self, roots: bytes) -> None:
        """Replace the trusted roots."""
        ...

    async def seal(self, old: bytes | None, new: bytes | None) -> None:
        """Encrypt the key with another passphrase, or with none."""
        ...

    async def manager_keys(self) -> KeyFile | None:
        """Return the local manager's keys, still encrypted; None if there are none."""
        ...

    async def joining(self) -> tuple[bytes, bytes]:
        """Return the key and the signing request for a join, in PEM.

        They stay until it is complete.
        """
        ...

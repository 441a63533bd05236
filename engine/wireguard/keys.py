"""Create, store and rotate the node's private keys. All methods block."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from engine.wireguard.core.config import is_key
from engine.wireguard.tools import run_wg
from skep.api.errors import Conflict, Internal
from skep.process.atomic_files import fsync_paths, replace_file


class PublicKeys(NamedTuple):
    """The node's public keys in base64. `next` is "" outside a rotation."""

    current: str = ""
    next: str = ""


class KeyFiles:
    """The current and the next private key, each in a file that only root can read.

    Errors:  OSError, and those of `run_wg`.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._current = directory / "private.key"
        self._next = directory / "next.key"

    def load(self) -> PublicKeys:
        """Return the public keys; create the current key if there is none."""
        if not self._current.exists():
            self._generate(self._current)
        next_key = _derive_public_key(self._next) if self._next.exists() else ""
        return PublicKeys(_derive_public_key(self._current), next_key)

    def read_private_key(self) -> str:
        """Return the current private key."""
        return self._current.read_text()

    def prepare_next(self) -> PublicKeys:
        """Create the next key, unless it exists."""
        if not self._next.exists():
            self._generate(self._next)
        return self.load()

    def commit_next(self, public_key: str) -> PublicKeys:
        """Replace the current key with the next one. Errors: Conflict if it is another key."""
        keys = self.load()
        if public_key not in keys or not public_key:
            raise Conflict(f"this node has no private key for the public key {public_key}")
        if public_key == keys.next:
            self._next.replace(self._current)
            fsync_paths(self._directory)
        return self.load()

    def _generate(self, path: Path) -> None:
        key = run_wg("genkey")
        self._directory.mkdir(mode=0o700, exist_ok=True)
        replace_file(path, key.encode())
        fsync_paths(self._directory.parent)


def _derive_public_key(path: Path) -> str:
    private_key = path.read_text(errors="replace")
    if not is_key(private_key.strip()):
        raise Internal(
            f"the WireGuard key {path} is damaged: delete it, and the node makes another"
        )
    return run_wg("pubkey", stdin=private_key).strip()

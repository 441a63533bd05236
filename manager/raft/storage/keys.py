"""A manager's at-rest encryption keys: creation, autolock, unlocking and rotation.

    KEK (in keys.json, or known only to the operator)
     ├─wraps─► data keys ─encrypt──► records of raft.db
     └─wraps─► node key ──encrypts─► node.key (by the agent)

KEK stands for key encryption key; with autolock, it is the swarm's unlock key.

Every change replaces keys.json atomically. After a crash, the file has either the old or the new
keys, and either set decrypts all data on disk.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from pathlib import Path

from manager.raft.storage.unlock_backoff import NO_FAILURES, UnlockBackoff
from skep.api.swarm_errors import InvalidUnlockKey, SwarmLocked, SwarmNotLocked
from skep.pki.keyring import (
    KEY_FILE,
    KeyFile,
    Keyring,
    new_key,
    new_keyring,
    read_key_file,
    unwrap,
    wrap,
)
from skep.process.atomic_files import replace_file


class Keys:
    """The keys of one manager.

    Methods that write block on fsync: call them in a thread, one at a time. `ring` may be read
    from any thread.
    """

    def __init__(self, state_dir: Path, now_s: Callable[[], float]) -> None:
        self._path = state_dir / KEY_FILE
        self._now_s = now_s
        self._unlock_backoff: UnlockBackoff = NO_FAILURES
        self._ring: Keyring | None = None
        self._kek = b""
        self._is_autolocked = False

    @property
    def is_open(self) -> bool:
        """Whether the keys are decrypted."""
        return self._ring is not None

    @property
    def ring(self) -> Keyring:
        """The decrypted keys. Errors: SwarmLocked while they are locked."""
        if self._ring is None:
            raise SwarmLocked
        return self._ring

    @property
    def unlock_key(self) -> bytes:
        """The unlock key that protects the keys; b"" without autolock."""
        return self._kek if self._is_autolocked else b""

    def read_kek_digest(self) -> str:
        """Return the digest of the KEK that protects keys.json. Errors: DamagedKeys."""
        return self._read().kek_digest

    def create(self, unlock_key: bytes | None) -> None:
        """Create the keys of a new manager, and enable autolock if an unlock key is given.

        Errors:  FileExistsError; existing keys are never overwritten.
        """
        if self._path.exists():
            raise FileExistsError(f"{self._path} exists: this manager has its keys already")
        self._write(new_keyring(), unlock_key or new_key(), is_locked=unlock_key is not None)

    def open(self) -> bool:
        """Decrypt the keys unless they need an unlock key; return whether they are decrypted.

        Errors:  DamagedKeys; FileNotFoundError if this manager has no key file.
        """
        key_file = self._read()
        if not key_file.is_locked:
            self._load(key_file, None)
        return self.is_open

    def unlock(self, kek: bytes) -> None:
        """Decrypt the keys with the operator's unlock key.

        Errors:  SwarmNotLocked if they are already decrypted; InvalidUnlockKey; TooManyTries
                 after too many failed attempts, in which case the key is not checked.
        """
        if self.is_open:
            raise SwarmNotLocked
        self._unlock_backoff.check(self._now_s())
        try:
            self._load(self._read(), kek)
        except InvalidUnlockKey:
            self._unlock_backoff = self._unlock_backoff.after_failure(self._now_s())
            raise
        self._unlock_backoff = NO_FAILURES

    def set_unlock_key(self, unlock_key: bytes | None) -> bool:
        """Set the unlock key, or disable autolock with None; return whether anything changed.

        This also rotates the data key, so that the previous unlock key becomes useless. Disabling
        autolock generates a new KEK, so the operator's key is never written to disk.
        """
        if (unlock_key or b"") == self.unlock_key:
            return False
        is_locked = unlock_key is not None
        self._write(self.ring.with_new_key(), unlock_key or new_key(), is_locked=is_locked)
        return True

    def delete_keys_before(self, number: int) -> None:
        """Delete the data keys older than `number`. No record on disk may still use them."""
        ring = self.ring.without_keys_before(number)
        if len(ring.data) < len(self.ring.data):
            self._write(ring, self._kek, is_locked=self._is_autolocked)

    def is_locked_by(self, unlock_key: bytes) -> bool:
        """Return whether autolock is enabled with this unlock key."""
        return self._is_autolocked and hmac.compare_digest(unlock_key, self._kek)

    def _read(self) -> KeyFile:
        return read_key_file(self._path.read_bytes(), str(self._path))

    def _load(self, key_file: KeyFile, kek: bytes | None) -> None:
        ring = unwrap(key_file, kek, str(self._path))
        self._kek = key_file.kek or kek or b""
        self._is_autolocked = key_file.is_locked
        self._ring = ring

    def _write(self, ring: Keyring, kek: bytes, *, is_locked: bool) -> None:
        replace_file(self._path, wrap(ring, kek, is_locked=is_locked))
        self._kek, self._is_autolocked, self._ring = kek, is_locked, ring

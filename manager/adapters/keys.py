"""A manager's keys on disk: created, opened, locked and replaced.

    KEK (in keys.json, or known only to the operator)
     ├─wraps─► data keys ─encrypt──► records of raft.db
     └─wraps─► node key ──encrypts─► node.key (by the agent)

Every change replaces keys.json once. So after a kill at any moment, the file has either the old or
the new keys, and both open all data on disk.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from pathlib import Path

from api.swarm_errors import InvalidUnlockKey, SwarmLocked, SwarmNotLocked
from manager.core.ca.unlock_rate import NO_FAILURES, UnlockRate
from pki.keyring import (
    KEY_FILE,
    KeyFile,
    Keyring,
    new_key,
    new_keyring,
    read_key_file,
    unwrap,
    wrap,
)
from process.atomic_files import replace_file


class Keys:
    """The keys of one manager.

    Writing methods block for a disk flush: call them in a thread, one at a time. `ring` may be read
    from any thread.
    """

    def __init__(self, state_dir: Path, now_s: Callable[[], float]) -> None:
        self._path = state_dir / KEY_FILE
        self._now_s = now_s
        self._rate: UnlockRate = NO_FAILURES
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

    def create(self, unlock_key: bytes | None) -> None:
        """Create the keys of a new manager, locked if there is an unlock key.

        Never overwrites existing keys: FileExistsError.
        """
        if self._path.exists():
            raise FileExistsError(f"{self._path} exists: this manager has its keys already")
        self._write(new_keyring(), unlock_key or new_key(), is_locked=unlock_key is not None)

    def open(self) -> bool:
        """Open the keys if they need no unlock key; return whether they are open.

        Errors:  DamagedKeys; FileNotFoundError if this manager has none.
        """
        file = self._read()
        if not file.is_locked:
            self._load(file, None)
        return self.is_open

    def unlock(self, kek: bytes) -> None:
        """Open the keys with the operator's key.

        Errors:  SwarmNotLocked if they are open; InvalidUnlockKey; TooManyTries, without an
                 attempt, after too many wrong keys.
        """
        if self.is_open:
            raise SwarmNotLocked
        self._rate.check(self._now_s())
        try:
            self._load(self._read(), kek)
        except InvalidUnlockKey:
            self._rate = self._rate.after_failure(self._now_s())
            raise
        self._rate = NO_FAILURES

    def set_unlock_key(self, unlock_key: bytes | None) -> bool:
        """Lock with this key from now on, or not at all (None); return whether this is a change.

        A former unlock key must be useless afterwards, so this also creates a new data key. When
        autolock is turned off, the operator's key is not written to disk either.
        """
        is_locked = unlock_key is not None
        if is_locked == self._is_autolocked and unlock_key in (None, self._kek):
            return False
        self._write(self.ring.with_new_key(), unlock_key or new_key(), is_locked=is_locked)
        return True

    def delete_keys_before(self, number: int) -> None:
        """Delete data keys older than this one, which no record on disk uses any more."""
        ring = self.ring.without_keys_before(number)
        if len(ring.data) < len(self.ring.data):
            self._write(ring, self._kek, is_locked=self._is_autolocked)

    def is_locked_by(self, unlock_key: bytes) -> bool:
        """Return whether exactly this key opens the keys after a restart."""
        return self._is_autolocked and hmac.compare_digest(unlock_key, self._kek)

    def _read(self) -> KeyFile:
        return read_key_file(self._path.read_bytes(), str(self._path))

    def _load(self, file: KeyFile, kek: bytes | None) -> None:
        ring = unwrap(file, kek, str(self._path))
        self._kek = file.kek or kek or b""
        self._is_autolocked = file.is_locked
        self._ring = ring

    def _write(self, ring: Keyring, kek: bytes, *, is_locked: bool) -> None:
        replace_file(self._path, wrap(ring, kek, is_locked=is_locked))
        self._kek, self._is_autolocked, self._ring = kek, is_locked, ring

"""keys.json: a manager's data keys, each encrypted with a key-encryption key (KEK).

Without autolock, the KEK is stored in this file, so encryption protects only database copies. With
autolock, the file is locked: the KEK is the operator's unlock key and is never on disk. All data
is encrypted with the data keys, so enabling autolock or rotating the KEK rewrites only this file.

    data keys   for Raft log records: the newest key encrypts, older keys only decrypt
    node key    the passphrase of node.key, stored as key number 0

Source:  AES-256-GCM (NIST SP 800-38D); a key's number and purpose are the associated data.
"""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass, field

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import Struct

from skep.api.swarm_errors import DamagedState, InvalidUnlockKey

KEY_FILE = "keys.json"
UNLOCK_FILE = "unlock.json"  # the unlock key, encrypted for automatic unlocking
KEY_BYTES = 32
_NONCE_BYTES = 12
_NODE_KEY_NUMBER = 0
_VERSION = 1


class DamagedKeys(DamagedState):
    """keys.json is corrupt, so the manager's data cannot be decrypted."""

    def __init__(self, path: str, problem: str = "is damaged") -> None:
        super().__init__(f"{path} {problem}: without it this manager's data cannot be decrypted")


class WrappedKey(Struct, frozen=True):
    """A key encrypted with the KEK. `sealed` is the nonce followed by the ciphertext."""

    number: int
    sealed: bytes


class KeyFile(Struct, frozen=True, kw_only=True):
    """The content of keys.json. `kek` is None with autolock; `kek_digest` identifies the KEK."""

    version: int = _VERSION
    kek_digest: str
    kek: bytes | None = None
    keys: tuple[WrappedKey, ...]

    def __repr__(self) -> str:
        return f"KeyFile(kek_digest={self.kek_digest!r}, is_locked={self.is_locked})"

    @property
    def is_locked(self) -> bool:
        """Whether the keys need the operator's unlock key."""
        return self.kek is None


@dataclass(frozen=True, slots=True)
class Keyring:
    """A manager's decrypted keys.

    `node_key` is the passphrase of node.key. `data` maps key numbers to the data encryption keys
    (DEKs), oldest first, and is never empty.
    """

    node_key: bytes = field(repr=False)
    data: dict[int, bytes] = field(repr=False)

    @property
    def newest_number(self) -> int:
        """The number of the data key that is used for encryption."""
        return max(self.data)

    def with_new_key(self) -> Keyring:
        """Return the keyring with a new data key, which is used for encryption from now on."""
        return Keyring(self.node_key, {**self.data, self.newest_number + 1: new_key()})

    def without_keys_before(self, number: int) -> Keyring:
        """Return the keyring without the data keys below `number`; the newest is always kept."""
        remaining = {n: key for n, key in self.data.items() if n >= min(number, self.newest_number)}
        return Keyring(self.node_key, remaining)


def new_key() -> bytes:
    """Return 256 random bits."""
    return os.urandom(KEY_BYTES)


def new_keyring() -> Keyring:
    """Return a keyring with a node key and one data key."""
    return Keyring(new_key(), {1: new_key()})


def wrap(ring: Keyring, kek: bytes, *, is_locked: bool) -> bytes:
    """Encrypt all keys with the KEK, and serialize them; a locked file omits the KEK."""
    cipher = AESGCM(kek)
    keys = {_NODE_KEY_NUMBER: ring.node_key, **ring.data}
    wrapped = tuple(
        WrappedKey(number, _encrypt_key(cipher, number, key)) for number, key in keys.items()
    )
    file = KeyFile(kek_digest=kek_digest(kek), kek=None if is_locked else kek, keys=wrapped)
    return msgspec.json.format(msgspec.json.encode(file), indent=1)


def read_key_file(content: bytes, path: str) -> KeyFile:
    """Parse the file without decrypting keys. Errors: DamagedKeys."""
    try:
        file = msgspec.json.decode(content, type=KeyFile)
    except (msgspec.MsgspecError, ValueError) as cause:
        raise DamagedKeys(path) from cause
    numbers = [key.number for key in file.keys]
    is_complete = (
        _NODE_KEY_NUMBER in numbers and len(numbers) > 1 and len(set(numbers)) == len(numbers)
    )
    if file.version != _VERSION or not is_complete:
        raise DamagedKeys(path)
    return file


def unwrap(file: KeyFile, kek: bytes | None, path: str) -> Keyring:
    """Decrypt the keys. `kek` is needed only for a locked file.

    Errors:  InvalidUnlockKey for a wrong or missing key; DamagedKeys if the key is right, but
             decryption fails.
    """
    kek = file.kek if file.kek is not None else kek
    if kek is None or len(kek) != KEY_BYTES or kek_digest(kek) != file.kek_digest:
        raise InvalidUnlockKey
    cipher = AESGCM(kek)
    try:
        keys = {key.number: _decrypt_key(cipher, key) for key in file.keys}
    except (InvalidTag, ValueError) as cause:
        raise DamagedKeys(path) from cause
    return Keyring(keys.pop(_NODE_KEY_NUMBER), dict(sorted(keys.items())))


def kek_digest(kek: bytes) -> str:
    """Return a digest that identifies a KEK.

    The digest is safe to store, since a KEK consists of 256 random bits.
    """
    return hashlib.sha256(b"skep key-encryption key" + kek).hexdigest()


def _encrypt_key(cipher: AESGCM, number: int, key: bytes) -> bytes:
    nonce = os.urandom(_NONCE_BYTES)
    return nonce + cipher.encrypt(nonce, key, _associated_data(number))


def _decrypt_key(cipher: AESGCM, key: WrappedKey) -> bytes:
    nonce, sealed = key.sealed[:_NONCE_BYTES], key.sealed[_NONCE_BYTES:]
    return cipher.decrypt(nonce, sealed, _associated_data(key.number))


def _associated_data(number: int) -> bytes:
    return b"node key" if number == _NODE_KEY_NUMBER else b"data key %d" % number

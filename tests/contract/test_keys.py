"""A manager's keyring on disk: autolock, key rotation, crashes, and wrong unlock keys."""

from __future__ import annotations

import json
import stat
from pathlib import Path

import pytest

from manager.raft.storage.cipher import (
    OVERHEAD_BYTES,
    DecryptionFailed,
    KeyringCipher,
    parse_key_number,
)
from manager.raft.storage.keys import Keys
from manager.raft.storage.unlock_backoff import TooManyTries
from skep.api.swarm_errors import InvalidUnlockKey, SwarmLocked, SwarmNotLocked
from skep.pki.keyring import DamagedKeys
from skep.pki.tokens import new_unlock_key
from tests.support.kill import killed_at_every_stage


class ManualClock:
    """A clock that advances only when a test sets it."""

    now_s = 0.0

    def __call__(self) -> float:
        return self.now_s


def open_keys(directory: Path, unlock_key: bytes | None = None) -> Keys:
    """Open the keys, as a restarting manager does."""
    keys = Keys(directory, ManualClock())
    if not keys.open():
        keys.unlock(unlock_key or b"")
    return keys


def create_keys(directory: Path, unlock_key: bytes | None = None) -> Keys:
    """Create the keys, as a new manager does."""
    keys = Keys(directory, ManualClock())
    keys.create(unlock_key)
    return keys


def test_keys_open_without_unlock_key_if_not_locked(tmp_path: Path) -> None:
    ring = create_keys(tmp_path).ring

    assert ring == open_keys(tmp_path).ring


def test_locked_keys_need_the_unlock_key(tmp_path: Path) -> None:
    unlock_key = new_unlock_key()
    ring = create_keys(tmp_path, unlock_key).ring
    restarted = Keys(tmp_path, ManualClock())

    assert not restarted.open()
    with pytest.raises(SwarmLocked):
        _ = restarted.ring
    with pytest.raises(InvalidUnlockKey):
        restarted.unlock(new_unlock_key())
    restarted.unlock(unlock_key)

    assert ring == restarted.ring
    with pytest.raises(SwarmNotLocked):
        restarted.unlock(unlock_key)


def test_key_file_is_private_and_has_no_plaintext_key(tmp_path: Path) -> None:
    unlock_key = new_unlock_key()
    keys = create_keys(tmp_path, unlock_key)
    content = (tmp_path / "keys.json").read_bytes()

    assert stat.S_IMODE((tmp_path / "keys.json").stat().st_mode) == 0o600
    for secret in (unlock_key, keys.ring.node_key, *keys.ring.data.values()):
        for form in (secret, secret.hex().encode(), json.dumps(list(secret)).encode()):
            assert form not in content
        assert repr(secret) not in repr(keys.ring)


def test_existing_keys_are_not_overwritten(tmp_path: Path) -> None:
    create_keys(tmp_path)

    with pytest.raises(FileExistsError):
        create_keys(tmp_path)


def test_unlock_key_is_set_rotated_and_removed(tmp_path: Path) -> None:
    first, second = new_unlock_key(), new_unlock_key()
    keys = create_keys(tmp_path)
    sealed = KeyringCipher(lambda: keys.ring).seal(b"before", b"")

    assert keys.set_unlock_key(first)
    assert not keys.set_unlock_key(first)
    assert not Keys(tmp_path, ManualClock()).open()

    assert open_keys(tmp_path, first).is_locked_by(first)
    assert open_keys(tmp_path, first).set_unlock_key(second)
    with pytest.raises(InvalidUnlockKey):
        open_keys(tmp_path, first)

    assert open_keys(tmp_path, second).set_unlock_key(None)
    content = (tmp_path / "keys.json").read_text()
    assert not open_keys(tmp_path).set_unlock_key(None)
    assert not open_keys(tmp_path).is_locked_by(second)
    assert second.hex() not in content
    ring = open_keys(tmp_path).ring
    assert KeyringCipher(lambda: ring).open(sealed, b"") == b"before"


@pytest.mark.parametrize("locks", [(None, b"n" * 32), (b"o" * 32, b"n" * 32), (b"o" * 32, None)])
def test_kill_during_unlock_key_change_leaves_old_or_new_key(
    tmp_path: Path, locks: tuple[bytes | None, bytes | None]
) -> None:
    old, new = locks
    before = create_keys(tmp_path, old).ring
    sealed = KeyringCipher(lambda: before).seal(b"data", b"")
    content = (tmp_path / "keys.json").read_bytes()

    for _ in killed_at_every_stage(lambda: _change_unlock_key(tmp_path, old, new)):
        ring = _open_with_either(tmp_path, old, new).ring
        assert KeyringCipher(lambda ring=ring: ring).open(sealed, b"") == b"data"  # type: ignore[misc]
        (tmp_path / "keys.json").write_bytes(content)

    assert KeyringCipher(lambda: open_keys(tmp_path, new).ring).open(sealed, b"") == b"data"


def _change_unlock_key(directory: Path, old: bytes | None, new: bytes | None) -> None:
    open_keys(directory, old).set_unlock_key(new)


def _open_with_either(directory: Path, old: bytes | None, new: bytes | None) -> Keys:
    try:
        return open_keys(directory, old)
    except InvalidUnlockKey:
        return open_keys(directory, new)


def test_unlock_attempts_are_rate_limited(tmp_path: Path) -> None:
    unlock_key = new_unlock_key()
    create_keys(tmp_path, unlock_key)
    clock = ManualClock()
    keys = Keys(tmp_path, clock)
    for _ in range(3):
        with pytest.raises(InvalidUnlockKey):
            keys.unlock(new_unlock_key())

    with pytest.raises(TooManyTries):
        keys.unlock(unlock_key)
    clock.now_s += 1.0
    keys.unlock(unlock_key)

    assert keys.is_open


@pytest.mark.parametrize(
    "damage", [b"", b"{}", b"\0" * 100, b'{"version":1,"kek_digest":"","keys":[]}']
)
def test_damaged_key_file_is_reported(tmp_path: Path, damage: bytes) -> None:
    create_keys(tmp_path)
    (tmp_path / "keys.json").write_bytes(damage)

    with pytest.raises(DamagedKeys, match=r"keys\.json is damaged.*cannot be decrypted"):
        Keys(tmp_path, ManualClock()).open()


def test_one_changed_byte_of_a_key_is_noticed(tmp_path: Path) -> None:
    create_keys(tmp_path)
    path = tmp_path / "keys.json"
    document = json.loads(path.read_text())
    document["keys"][1]["sealed"] = "A" + document["keys"][1]["sealed"][1:]
    document["keys"][0]["sealed"] = document["keys"][1]["sealed"]
    path.write_text(json.dumps(document))

    with pytest.raises(DamagedKeys):
        Keys(tmp_path, ManualClock()).open()


def test_missing_key_file_is_not_recreated(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        Keys(tmp_path, ManualClock()).open()


def test_cipher_rejects_other_associated_data_and_tampering(tmp_path: Path) -> None:
    keys = create_keys(tmp_path)
    cipher = KeyringCipher(lambda: keys.ring)

    sealed = cipher.seal(b"plain", b"record 7")

    assert cipher.open(sealed, b"record 7") == b"plain"
    assert len(b"plain") + OVERHEAD_BYTES == len(sealed)
    assert b"plain" not in sealed
    with pytest.raises(DecryptionFailed):
        cipher.open(sealed, b"record 8")
    for offset in range(len(sealed)):
        damaged = bytearray(sealed)
        damaged[offset] ^= 1
        with pytest.raises(DecryptionFailed):
            cipher.open(bytes(damaged), b"record 7")
    for truncated in (b"", sealed[:-1], sealed[:20]):
        with pytest.raises(DecryptionFailed):
            cipher.open(truncated, b"record 7")


def test_data_keys_rotate_and_old_keys_can_be_deleted(tmp_path: Path) -> None:
    keys = create_keys(tmp_path)
    cipher = KeyringCipher(lambda: keys.ring)
    old = cipher.seal(b"x", b"")

    keys.set_unlock_key(bytes(32))
    keys.set_unlock_key(None)  # each change of the unlock key creates a data key
    new = cipher.seal(b"x", b"")

    assert (parse_key_number(old), parse_key_number(new)) == (1, 3)
    assert cipher.open(old, b"") == b"x"
    keys.delete_keys_before(parse_key_number(new))
    fresh = KeyringCipher(lambda: open_keys(tmp_path).ring)
    assert fresh.open(new, b"") == b"x"
    with pytest.raises(DecryptionFailed):
        fresh.open(old, b"")


def test_newest_data_key_is_never_deleted(tmp_path: Path) -> None:
    keys = create_keys(tmp_path)

    keys.delete_keys_before(99)

    assert set(keys.ring.data) == {1}


def test_nonces_do_not_repeat(tmp_path: Path) -> None:
    keys = create_keys(tmp_path)
    ciphers = [KeyringCipher(lambda: keys.ring) for _ in range(4)]

    nonces = {cipher.seal(b"", b"")[5:17] for cipher in ciphers for _ in range(500)}

    assert len(nonces) == 2000

"""Storing and recovering the unlock key, with real key files and real commands."""

from __future__ import annotations

import asyncio

import pytest

from manager.raft.storage.keys import Keys
from manager.unlock.auto_unlock import AutoUnlock
from manager.unlock.command import CommandCipher
from skep.api.auto_unlock import UnlockCommands
from skep.pki.tokens import format_unlock_key, parse_unlock_key
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock

OLD_KEY, NEW_KEY = b"o" * 32, b"n" * 32


def create(directory, encrypt="base64", decrypt="base64 -d"):
    """Return the keys and the automatic unlocking of a manager that has just started."""
    keys = Keys(directory, FakeClock().now_s)
    commands = UnlockCommands(encrypt=["sh", "-c", encrypt], decrypt=["sh", "-c", decrypt])
    return keys, AutoUnlock(directory, keys, CommandCipher(commands), FakeClock())


async def set_key(keys, auto_unlock, key):
    async with auto_unlock.change_key(key):
        keys.set_unlock_key(key)


async def restart(directory, decrypt="base64 -d"):
    """Return the key that a restarted manager unlocks with, or the reason for its failure."""
    keys, auto_unlock = create(directory, decrypt=decrypt)
    failure = asyncio.get_running_loop().create_future()

    async def use_key(text):
        keys.unlock(parse_unlock_key(text))

    task = asyncio.create_task(auto_unlock.unlock(use_key, failure.set_result))
    await asyncio.wait([task, failure], return_when=asyncio.FIRST_COMPLETED)
    await cancel(task)
    return keys.unlock_key or failure.result()


async def test_crash_on_either_side_of_a_rotation_leaves_a_usable_key(tmp_path):
    keys, auto_unlock = create(tmp_path)
    keys.create(None)
    await set_key(keys, auto_unlock, OLD_KEY)

    async with auto_unlock.change_key(NEW_KEY):
        assert await restart(tmp_path) == OLD_KEY
        keys.set_unlock_key(NEW_KEY)
        assert await restart(tmp_path) == NEW_KEY


@pytest.mark.parametrize(
    ("encrypt", "decrypt", "error"),
    [
        ("cat", "cat", "the unlock key is still readable after its encryption"),
        ("base64", "echo x", "decrypting the encrypted unlock key gives another value"),
        ("echo bad $(cat) >&2; exit 3", "cat", "sh ended with 3: bad (the unlock key)"),
        ("yes", "cat", "sh wrote more than 65536 bytes"),
    ],
)
async def test_faulty_command_stores_nothing_and_the_key_changes(tmp_path, encrypt, decrypt, error):
    keys, auto_unlock = create(tmp_path, encrypt, decrypt)
    keys.create(OLD_KEY)

    await set_key(keys, auto_unlock, NEW_KEY)

    assert (auto_unlock.error, keys.unlock_key) == (error, NEW_KEY)
    assert "has not stored its unlock key yet" in await restart(tmp_path)


async def test_damaged_file_is_reported_and_then_replaced(tmp_path):
    keys, auto_unlock = create(tmp_path)
    keys.create(OLD_KEY)
    (tmp_path / "unlock.json").write_bytes(b"\xff{")
    assert await restart(tmp_path) == "automatic unlocking failed: unlock.json is damaged"

    await set_key(keys, auto_unlock, NEW_KEY)

    assert await restart(tmp_path) == NEW_KEY


@pytest.mark.parametrize("output", [format_unlock_key(NEW_KEY), "junk"])
async def test_wrong_output_is_not_tried_so_it_cannot_lock_the_operator_out(tmp_path, output):
    """Wrong keys count towards a back-off, which also applies to `docker swarm unlock`."""
    keys, auto_unlock = create(tmp_path)
    keys.create(None)
    await set_key(keys, auto_unlock, OLD_KEY)

    assert await restart(tmp_path, decrypt=f"echo {output}") == (
        "automatic unlocking failed: decrypting the encrypted unlock key gives another value"
    )

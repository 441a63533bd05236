"""The node's keys, and the refusals that need no interface."""

import shutil

import pytest

from engine.settings import LiveSettings, Settings
from engine.wireguard.service import WireGuard
from skep.api.errors import Conflict, Internal, InvalidArgument, Unsupported
from skep.api.types.networking.wireguard import WireGuardConfig
from skep.process.clock import SystemClock

needs_wg = pytest.mark.skipif(shutil.which("wg") is None, reason="needs wg")


def create(root, **settings):
    """Return a service without a firewall, which these tests must not reach."""
    current = Settings(data_root=root, exec_root=root, **settings)
    return WireGuard(LiveSettings(current), None, None, SystemClock())


async def test_node_without_wireguard_does_nothing(tmp_path):
    wireguard = create(tmp_path)

    await wireguard.restore()
    await wireguard.remove()

    assert (wireguard.mtu, wireguard.interface, wireguard.list_problems()) == (0, "", [])
    assert list(tmp_path.iterdir()) == []


@needs_wg
async def test_keys_are_private_and_survive_a_restart_in_a_rotation(tmp_path):
    first = await create(tmp_path).load_keys()
    prepared = await create(tmp_path).prepare_next_key()
    modes = [path.stat().st_mode & 0o777 for path in sorted(tmp_path.rglob("*"))]

    assert (prepared.current, modes) == (first.current, [0o700, 0o600, 0o600])
    assert await create(tmp_path).prepare_next_key() == prepared
    for _ in range(2):
        assert await create(tmp_path).commit_next_key(prepared.next) == (prepared.next, "")
    with pytest.raises(Conflict, match="no private key"):
        await create(tmp_path).commit_next_key(first.current)


@needs_wg
async def test_damaged_key_is_named_and_kept(tmp_path):
    await create(tmp_path).load_keys()
    path = tmp_path / "wireguard/private.key"
    path.write_bytes(b"\xff\0")

    with pytest.raises(Internal, match=f"{path} is damaged"):
        await create(tmp_path).load_keys()
    assert path.read_bytes() == b"\xff\0"


async def test_refused_configuration_leaves_nothing(tmp_path):
    with pytest.raises(Unsupported, match=r"rootless.*as root"):
        await create(tmp_path, host_sockets_fd=3).apply(WireGuardConfig(Address="251.0.0.1"))
    with pytest.raises(InvalidArgument, match=r"is not in 251\.0\.0\.0/16"):
        await create(tmp_path).apply(WireGuardConfig(Address="10.0.0.1"))

    assert list(tmp_path.iterdir()) == []


async def test_missing_program_is_named_with_its_package(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("engine.wireguard.tools.SYSTEM_PATH", str(tmp_path))

    with pytest.raises(Unsupported, match="install the package wireguard-tools"):
        await create(tmp_path).check_support()

"""A directory without devices, as the source of `--device`."""

import pytest

from engine.runtime.adapters.kernel import LinuxKernel
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.types.containers import DeviceMapping, HostConfig
from tests.fakes.node import Machine
from tests.unit.engine.containers.lifecycle import run_container
from tests.unit.engine.containers.networked import boot_daemon


@pytest.fixture
async def daemon(monkeypatch):
    """Yield a daemon that looks for devices in the real file system."""
    daemon = await boot_daemon(Machine())
    monkeypatch.setattr(daemon.env.kernel, "find_devices", LinuxKernel().find_devices)
    yield daemon
    await daemon.kill()


async def test_empty_directory_is_refused_from_level_0_4_and_ignored_below(daemon, tmp_path):
    device = DeviceMapping(
        PathOnHost=str(tmp_path), PathInContainer="/dev/dri", CgroupPermissions="rwm"
    )

    with pytest.raises(SkepError, match="not a device node"):
        await run_container(daemon, HostConfig(Devices=[device]), "new")
    daemon.env.settings.compatibility_level = CompatibilityLevel.V0_3
    container_id = await run_container(daemon, HostConfig(Devices=[device]), "old")

    assert daemon.store.get(container_id).state.is_running

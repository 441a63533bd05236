"""Only administrators name a volume plugin, or hand out its volumes."""

import pytest
from msgspec.structs import replace

from skep.api.access.redaction import HIDDEN, hide_credentials
from skep.api.errors import PermissionDenied
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions
from tests.fakes.plugins import FakePlugins
from tests.fakes.volume_plugin import FakeVolumePlugin
from tests.unit.engine.access.harness import create_task

MOUNT = Mount(Type="volume", Source="records", Target="/data")


@pytest.fixture(autouse=True)
def plugin(api):
    plugin = FakeVolumePlugin()
    plugin.volumes["records"] = set()
    object.__setattr__(api.env.volumes, "plugins", FakePlugins(plugin))
    return plugin


@pytest.mark.parametrize("user", ["alice", "erin"])
async def test_deployer_neither_creates_nor_takes_a_plugins_volume(api, plugin, user):
    for host_config in ({"Binds": ["records:/d"]}, {"Binds": ["/d"], "VolumeDriver": "nas"}):
        request = {"Image": "busybox", "HostConfig": host_config}
        await api.refuse(user, "POST /containers/create", request)
    await api.refuse(user, "POST /volumes/create", {"Name": "new", "Driver": "nas"})
    await api.refuse(user, "POST /volumes/create", {"Name": "records"})
    await api.refuse(user, "DELETE /volumes/records?force=1")

    assert (await api.call(user, "GET /volumes"))["Volumes"] == []
    assert plugin.volumes == {"records": set()}


async def test_refused_task_does_not_remove_the_volume_that_it_found(api, plugin):
    with pytest.raises(PermissionDenied, match="belongs to the plugin nas"):
        await create_task(api, MOUNT, owner="", confinement=Confinement.CLUSTER)

    assert "records" in plugin.volumes


async def test_scope_mounts_a_listed_volume_without_seeing_its_options(api):
    request = {"Name": "assets", "Driver": "nas", "DriverOpts": {"key": "k"}}
    await api.call("root", "POST /volumes/create", request)

    await api.create("alice", "app", HostConfig={"Binds": ["assets:/d"]})
    await create_task(api, replace(MOUNT, Source="assets"))

    volume = await api.call("vera", "GET /volumes/assets")
    assert (volume["Options"], volume.get("Status")) == ({"key": HIDDEN}, None)


async def test_task_that_names_the_driver_adopts_a_volume_from_another_node(api):
    await api.call("root", "GET /volumes")
    mount = replace(MOUNT, VolumeOptions=VolumeOptions(DriverConfig=VolumeDriverConfig("nas")))

    await create_task(api, mount)

    with pytest.raises(PermissionDenied, match="'use volume' on records"):
        await create_task(api, mount, owner="shop")


def test_password_option_of_rclone_is_a_credential():
    assert hide_credentials({"sftp-pass": "p", "bypass": "1"}) == {
        "sftp-pass": HIDDEN,
        "bypass": "1",
    }

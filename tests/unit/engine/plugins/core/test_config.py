"""Validation and privileges of config.json."""

import pytest

from engine.plugins.core.config import check_config, check_privileges, list_privileges
from skep.api.errors import InvalidArgument
from skep.api.types.plugins import (
    PluginDevice,
    PluginInterface,
    PluginLinux,
    PluginMount,
    PluginNetwork,
)
from tests.fakes.plugin_host import build_record


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        *(({"Interface": PluginInterface(Socket=name)}, "socket") for name in ("", "..", "../a")),
        ({"Interface": PluginInterface(Socket="a", Types=["volume"])}, "not of the form"),
        ({"Entrypoint": []}, "entrypoint"),
        ({"PropagatedMount": "/a/../.."}, "propagatedMount"),
        ({"Mounts": [PluginMount()]}, "destination"),
        ({"Linux": PluginLinux(Capabilities=["CAP_FLY"])}, "CAP_FLY"),
    ],
)
def test_invalid_configuration_is_refused(fields, message):
    with pytest.raises(InvalidArgument, match=message):
        check_config(build_record(**fields).config)


def test_each_privilege_must_be_granted():
    linux = PluginLinux(
        Capabilities=["CAP_SYS_ADMIN"],
        AllowAllDevices=True,
        Devices=[PluginDevice(Path="/dev/fuse")],
    )
    mounts = [PluginMount(Source="/a"), PluginMount(Source="/b")]
    config = build_record(
        Network=PluginNetwork(Type="host"), IpcHost=True, PidHost=True, Mounts=mounts, Linux=linux
    ).config
    privileges = list_privileges(config)

    assert len(privileges) == 8
    check_privileges(config, privileges[::-1])
    for withheld in privileges:
        with pytest.raises(InvalidArgument, match=withheld.Name):
            check_privileges(config, [other for other in privileges if other != withheld])

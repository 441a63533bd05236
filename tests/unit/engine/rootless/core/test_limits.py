"""A rootless daemon rejects the limits of controllers that it lacks."""

import pytest

from engine.rootless.core.limits import check_delegated
from engine.runtime.core.kernel_features import KernelFeatures
from skep.api.errors import InvalidArgument
from skep.api.types.containers import DeviceMapping, HostConfig

ONLY_MEMORY = KernelFeatures(
    cgroup_version=2,
    controllers=frozenset({"memory"}),
    capabilities=frozenset(),
    cpus=2,
    memory_bytes=1 << 30,
    kernel=(6, 1),
    architecture="x86_64",
)


def test_delegated_and_unlimited_values_are_accepted():
    check_delegated(HostConfig(Memory=1 << 26, PidsLimit=-1, BlkioDeviceReadBps=[]), ONLY_MEMORY)


@pytest.mark.parametrize(
    ("limit", "controller"),
    [({"NanoCpus": 1}, "cpu"), ({"CpusetCpus": "0"}, "cpuset"), ({"BlkioWeight": 10}, "io")],
)
def test_error_names_the_missing_controller(limit, controller):
    with pytest.raises(InvalidArgument, match=f"controller {controller},"):
        check_delegated(HostConfig(**limit), ONLY_MEMORY)


def test_device_must_keep_its_path():
    for path in ("", "/dev/ttyUSB1"):
        check_delegated(HostConfig(Devices=[DeviceMapping("/dev/ttyUSB1", path)]), ONLY_MEMORY)

    renamed = HostConfig(Devices=[DeviceMapping("/dev/ttyUSB1", "/dev/ttyUSB0")])
    with pytest.raises(InvalidArgument, match="-v /dev/ttyUSB1:/dev/ttyUSB0"):
        check_delegated(renamed, ONLY_MEMORY)

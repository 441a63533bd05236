"""The settings of a container whose service has privileges."""

from __future__ import annotations

from typing import Any

import pytest

from agent.executor.core.host_access import PrivilegeNotAllowed, with_host_access
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.host_access import Privilege
from skep.api.labels.table.privileges import HOST_DEVICES, PRIVILEGES
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.containers import DeviceMapping, DeviceRequest, HostConfig
from skep.api.types.resources import GenericResource, NamedGenericResource

ALL = tuple(Privilege)


@pytest.mark.parametrize(
    ("name", "value", "fields"),
    [
        ("privileged", "true", {"Privileged": True}),
        ("devices", "/dev/a", {"Devices": [DeviceMapping("/dev/a", "/dev/a", "rwm")]}),
        ("devices", "/dev/a:r", {"Devices": [DeviceMapping("/dev/a", "/dev/a", "r")]}),
        ("devices", "/dev/a:/b:rw", {"Devices": [DeviceMapping("/dev/a", "/b", "rw")]}),
        ("devices", "a.com/b=c", {"DeviceRequests": [DeviceRequest("cdi", 0, ["a.com/b=c"])]}),
        ("device-cgroup-rules", "c 1:* r", {"DeviceCgroupRules": ["c 1:* r"]}),
        ("gpus", "all", {"DeviceRequests": [DeviceRequest("", -1, None, [["gpu"]])]}),
        ("gpus", "2", {"DeviceRequests": [DeviceRequest("", 2, None, [["gpu"]])]}),
        ("gpus", "device=0,3", {"DeviceRequests": [DeviceRequest("", 0, ["0", "3"], [["gpu"]])]}),
        ("namespaces", "pid,ipc", {"PidMode": "host", "IpcMode": "host"}),
        ("namespaces", "uts,userns", {"UTSMode": "host", "UsernsMode": "host"}),
        ("namespaces", "cgroup", {"CgroupnsMode": "host"}),
        ("security-opt", "apparmor=web", {"SecurityOpt": ["apparmor=web"]}),
    ],
)
def test_label_sets_its_fields_only_where_the_node_allows_it(
    name: str, value: str, fields: dict[str, Any]
) -> None:
    task = AssignedTask(ID="t", ServiceLabels={PRIVILEGES.prefix + name: value})

    assert with_host_access(HostConfig(), task, ALL) == HostConfig(**fields)
    with pytest.raises(PrivilegeNotAllowed, match=PRIVILEGES.prefix + name):
        with_host_access(HostConfig(), task, ())


def reserving(*names: str) -> AssignedTask:
    resources = [GenericResource(NamedResourceSpec=NamedGenericResource("k", n)) for n in names]
    return AssignedTask(
        ID="t", ServiceLabels={HOST_DEVICES.name: "reserved"}, GenericResources=resources
    )


def test_task_gets_the_devices_that_its_reserved_resources_name() -> None:
    config = with_host_access(HostConfig(), reserving("a.com/b=1", "licence", "/dev/a"), ALL)

    assert config.DeviceRequests == [DeviceRequest("cdi", 0, ["a.com/b=1"])]
    assert config.Devices == [DeviceMapping("/dev/a", "/dev/a", "rwm")]


def test_task_is_rejected_if_no_reserved_resource_names_a_device() -> None:
    with pytest.raises(InvalidSpec, match="node-generic-resources"):
        with_host_access(HostConfig(), reserving("GPU-1234"), ALL)

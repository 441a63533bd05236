"""Select CDI devices, and apply their edits to the OCI spec."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from engine.runtime.core.cdi import CdiSpec, apply_edits, collect_edits, is_valid, select_devices
from skep.api.errors import InvalidArgument
from skep.api.types.containers import DeviceRequest

SPEC = msgspec.json.decode(
    b"""{
  "cdiVersion": "0.6.0", "kind": "nvidia.com/gpu",
  "containerEdits": {"env": ["DRIVER=1"]},
  "devices": [
    {"name": "0", "containerEdits": {
      "deviceNodes": [{"path": "/dev/gpu0", "type": "c", "major": 195, "minor": 7,
                       "permissions": "rw"}],
      "env": ["GPU=0"],
      "mounts": [{"hostPath": "/usr/lib/gpu", "containerPath": "/lib/gpu", "options": ["ro"]}],
      "hooks": [{"hookName": "createContainer", "path": "/bin/hook", "args": ["hook", "x"]}],
      "additionalGids": [44]}},
    {"name": "1", "containerEdits": {"env": ["GPU=1"]}},
    {"name": "all", "containerEdits": {"env": ["GPU=all"]}}
  ]
}""",
    type=CdiSpec,
)


def names(*requests: DeviceRequest) -> list[str]:
    """Return the names of the devices that requests mean."""
    return [device.name for _, device in select_devices(requests, [SPEC])]


def test_device_is_selected_by_qualified_name() -> None:
    """With `--device vendor.com/kind=name`, a device requested twice is added once."""
    request = DeviceRequest(Driver="cdi", DeviceIDs=["nvidia.com/gpu=1"])

    assert names(request, request) == ["1"]


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        (DeviceRequest(Count=-1, Capabilities=[["gpu"]]), ["all"]),
        (DeviceRequest(Count=2, Capabilities=[["gpu"]]), ["0", "1"]),
        (DeviceRequest(DeviceIDs=["1"], Capabilities=[["gpu", "utility"]]), ["1"]),
        (DeviceRequest(Driver="nvidia", Count=1, Capabilities=[["gpu"]]), ["0"]),
    ],
)
def test_gpus_are_selected_by_count_or_name(request_: DeviceRequest, expected: list[str]) -> None:
    """`--gpus all`, `--gpus 2`, `--gpus device=1`."""
    assert names(request_) == expected


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (
            DeviceRequest(Driver="cdi", DeviceIDs=["a.com/b=c"]),
            "unresolvable CDI devices a.com/b=c",
        ),
        (DeviceRequest(Driver="cdi", DeviceIDs=["nosuch"]), "unresolvable CDI devices nosuch"),
        (DeviceRequest(Count=9, Capabilities=[["gpu"]]), "9 GPUs were requested, the host has 2"),
        (
            DeviceRequest(Count=-1, Capabilities=[["tpu", "x"], ["y"]]),
            r'could not select device driver "" with capabilities: \[\[tpu x\] \[y\]\]',
        ),
        (
            DeviceRequest(Driver="intel", Capabilities=[["gpu"]]),
            r'could not select device driver "intel" with capabilities: \[\[gpu\]\]',
        ),
    ],
)
def test_unavailable_device_is_refused(request_: DeviceRequest, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        names(request_)


def test_gpu_request_without_a_cdi_spec_is_refused() -> None:
    """Most hosts respond to `--gpus all` this way."""
    with pytest.raises(InvalidArgument, match=r"capabilities: \[\[gpu\]\]"):
        select_devices([DeviceRequest(Count=-1, Capabilities=[["gpu"]])], [])


def test_edits_apply_env_groups_mounts_hooks_and_devices() -> None:
    """The spec's own edits come first, and replace variables of the same name."""
    spec: dict[str, Any] = {
        "process": {"env": ["GPU=none", "A=1"], "user": {"uid": 0}},
        "mounts": [],
        "linux": {"devices": [{"path": "/dev/gpu0"}], "resources": {"devices": []}},
    }

    chosen = select_devices([DeviceRequest(Driver="cdi", DeviceIDs=["nvidia.com/gpu=0"])], [SPEC])
    apply_edits(spec, collect_edits(chosen))

    assert spec["process"]["env"] == ["A=1", "DRIVER=1", "GPU=0"]
    assert spec["process"]["user"]["additionalGids"] == [44]
    assert spec["mounts"] == [
        {"destination": "/lib/gpu", "type": "bind", "source": "/usr/lib/gpu", "options": ["ro"]}
    ]
    hook = {"path": "/bin/hook", "args": ["hook", "x"], "env": []}
    assert spec["hooks"] == {"createContainer": [hook]}
    assert [device["major"] for device in spec["linux"]["devices"]] == [195]
    assert spec["linux"]["resources"]["devices"] == [
        {"allow": True, "type": "c", "major": 195, "minor": 7, "access": "rw"}
    ]


@pytest.mark.parametrize("kind", ["", "gpu", "nvidia.com/", "/gpu", "a b/c", "../x/y"])
def test_kind_must_be_vendor_and_class(kind: str) -> None:
    assert is_valid(SPEC)
    assert not is_valid(CdiSpec(cdi_version="0.6.0", kind=kind))

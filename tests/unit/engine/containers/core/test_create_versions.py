"""Create requests from older API versions."""

from __future__ import annotations

import pytest
from msgspec import UNSET, convert, json

from engine.containers.core.create_versions import upgrade_request
from skep.api.errors import InvalidArgument
from skep.api.types.containers import (
    BindOptions,
    ContainerCreateRequest,
    HostConfig,
    Mount,
    TmpfsOptions,
    VolumeOptions,
)
from skep.api.types.networks import PortBinding
from skep.api.versions import CURRENT, Version


def _translate_host(host: HostConfig, version: Version) -> tuple[HostConfig, list[str]]:
    request, warnings = upgrade_request(ContainerCreateRequest(HostConfig=host), version)
    assert request.HostConfig is not None
    return request.HostConfig, warnings


def _decode(body: object) -> ContainerCreateRequest:
    return convert(body, ContainerCreateRequest)


def _mount(kind: str, **options: object) -> dict[str, object]:
    return {"HostConfig": {"Mounts": [{"Type": kind, "Target": "/x", **options}]}}


def _endpoints(**endpoints: object) -> dict[str, object]:
    return {"NetworkingConfig": {"EndpointsConfig": endpoints}}


@pytest.mark.parametrize(
    ("body", "minor", "field"),
    [
        ({"HostConfig": {"AutoRemove": True}}, 25, '"AutoRemove":true'),
        (_mount("bind", BindOptions={"NonRecursive": True}), 40, "NonRecursive"),
        (_mount("bind", BindOptions={"CreateMountpoint": True}), 42, "CreateMountpoint"),
        ({"HostConfig": {"Annotations": {"a": "b"}}}, 43, "Annotations"),
        ({"Healthcheck": {"StartInterval": 5}}, 44, "StartInterval"),
        (_endpoints(net={"MacAddress": "02:00:00:00:00:01"}), 44, "02:00"),
        (_endpoints(net={"GwPriority": 7}), 48, '"GwPriority":7'),
    ],
)
def test_newer_field_is_ignored_with_a_warning(body: object, minor: int, field: str) -> None:
    old, old_warnings = upgrade_request(_decode(body), (1, minor - 1))
    new, new_warnings = upgrade_request(_decode(body), (1, minor))

    assert [field.encode() in json.encode(request) for request in (old, new)] == [False, True]
    assert (len(old_warnings), new_warnings) == (1, [])


@pytest.mark.parametrize(
    ("body", "minor", "message"),
    [
        (_mount("bind", BindOptions={"ReadOnlyForceRecursive": True}), 44, "needs API v1.44"),
        (_endpoints(one={}, two={}), 44, "multiple network endpoints: one, two"),
        (_mount("volume", VolumeOptions={"Subpath": "a"}), 45, "Subpath needs API v1.45"),
        (_mount("image"), 48, "needs API v1.48"),
    ],
)
def test_newer_feature_is_refused(body: object, minor: int, message: str) -> None:
    upgrade_request(_decode(body), (1, minor))

    with pytest.raises(InvalidArgument, match=message):
        upgrade_request(_decode(body), (1, minor - 1))


@pytest.mark.parametrize(
    ("version", "requested", "mode"),
    [((1, 39), "", "shareable"), ((1, 39), "private", "private"), ((1, 40), "", "")],
)
def test_ipc_was_shareable_before_1_40(version: Version, requested: str, mode: str) -> None:
    """Clients of those versions join such a container with `--ipc container:`."""
    host, _ = _translate_host(HostConfig(IpcMode=requested), version)

    assert mode == host.IpcMode


def test_options_of_another_type_of_mount_were_ignored_before_1_42() -> None:
    """docker-compose 1 sends empty options of every type with each mount."""
    mount = Mount(
        Type="volume",
        Target="/x",
        BindOptions=BindOptions(Propagation="shared"),
        VolumeOptions=VolumeOptions(NoCopy=True),
        TmpfsOptions=TmpfsOptions(Mode=1),
    )

    old, _ = _translate_host(HostConfig(Mounts=[mount]), (1, 41))
    new, _ = _translate_host(HostConfig(Mounts=[mount]), (1, 42))

    expected = Mount(Type="volume", Target="/x", VolumeOptions=VolumeOptions(NoCopy=True))
    assert (old.Mounts, new.Mounts) == ([expected], [mount])
    assert UNSET is expected.BindOptions


@pytest.mark.parametrize(("version", "warns"), [((1, 51), False), ((1, 52), True), (CURRENT, True)])
def test_a_port_without_bindings_gets_any_free_host_port(version: Version, *, warns: bool) -> None:
    """SDKs send an empty list, or null, to mean any port."""
    bindings = {"80/tcp": [], "53/udp": None, "81/tcp": [PortBinding(HostPort="9")]}

    host, warnings = _translate_host(HostConfig(PortBindings=bindings), version)

    assert host.PortBindings == {
        "80/tcp": [PortBinding()], "53/udp": [PortBinding()], "81/tcp": [PortBinding(HostPort="9")],
    }  # fmt: skip
    assert warns == any(
        "empty list of port-bindings: 53/udp, 80/tcp." in warning for warning in warnings
    )

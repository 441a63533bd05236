"""Each field of a container's create or update request is applied, refused or named in a warning.

A field counts as applied if a sample value changes what the runtime and the kernel are given. A new
field fails here until it has a sample, or a place in one of the lists with a reason.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import msgspec
import pytest

from engine.containers.create import create
from engine.containers.start import start
from engine.containers.update import update
from engine.networks.create import create as create_network
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import SkepError
from skep.api.types.containers import (
    ContainerConfig,
    ContainerCreateRequest,
    ContainerUpdateRequest,
    HostConfig,
)
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings, NetworkCreateRequest
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.create_fields import (
    ADDRESSES,
    CONFIG,
    ENDPOINT,
    FOR_CLIENTS,
    HOST_CONFIG,
    RESOURCES,
    RESULTS,
)
from tests.unit.engine.containers.lifecycle import run_container
from tests.unit.engine.containers.networked import boot_daemon, join_cluster

# The settings without which a field means nothing.
COMPANIONS: dict[str, dict[str, Any]] = {
    "PublishAllPorts": {"ExposedPorts": {"80/tcp": {}}},
    "VolumeDriver": {"Volumes": {"/v": {}}},
    "ConsoleSize": {"Tty": True},
}
# These act after the start, or on another kind of host:
# see tests/unit/skep/api/test_types_request_fields.py.
APPLIED_ELSEWHERE = {
    "Healthcheck", "StopSignal", "StopTimeout", "Shell", "StdinOnce", "ExposedPorts", "Labels",
    "RestartPolicy", "AutoRemove", "UsernsMode",
}  # fmt: skip

NETWORK_MODES = (
    "bridge",
    "user",
    "internal",
    "macvlan",
    "ipvlan",
    "shop",
    "host",
    "none",
    "joined",
)
NETWORK_OPTIONS = (
    "Hostname", "Domainname", "MacAddress", "NetworkDisabled", "PortBindings", "PublishAllPorts",
    "Dns", "DnsOptions", "DnsSearch", "ExtraHosts", "Links", "Sysctls",
)  # fmt: skip
# Words by which Docker's own warnings name a field.
WORDS = {
    "PortBindings": "Published ports", "PublishAllPorts": "Published ports",
    "CpuPercent": "CPU percent", "MemorySwappiness": "swappiness",
}  # fmt: skip

_plain_effects: dict[str, str] = {}


def test_each_field_has_a_sample_or_a_reason() -> None:
    listed = APPLIED_ELSEWHERE | FOR_CLIENTS
    assert set(ContainerConfig.__struct_fields__) - listed == CONFIG.keys()
    assert set(HostConfig.__struct_fields__) - listed == HOST_CONFIG.keys()
    assert set(EndpointSettings.__struct_fields__) - RESULTS == {*ENDPOINT, "IPAMConfig"}
    assert ADDRESSES.keys() == set(EndpointIPAMConfig.__struct_fields__)
    assert set(ContainerUpdateRequest.__struct_fields__) == {*RESOURCES, "RestartPolicy"}


async def boot_with_network(mode: str) -> Daemon:
    """Return a daemon with the container `donor`, and the network of a mode."""
    daemon = await boot_daemon(Machine())
    await run_container(daemon, HostConfig(Binds=["shared:/s"]), "donor")
    # Without priorities, this network comes first, because of its name.
    other = NetworkCreateRequest(Name="another", Internal=mode in {"internal", "shop"})
    await create_network(daemon.env.networks, other)
    if mode == "shop":
        await join_cluster(daemon)
    elif mode not in {"bridge", "host", "none", "joined"}:
        request = {
            "Name": mode,
            "Driver": mode if mode.endswith("vlan") else "bridge",
            "Internal": mode == "internal",
            "EnableIPv6": True,
            "IPAM": {"Config": [{"Subnet": "10.0.7.0/24"}, {"Subnet": "fd00::/64"}]},
        }
        await create_network(daemon.env.networks, msgspec.convert(request, NetworkCreateRequest))
    return daemon


async def observe(mode: str, request: Mapping[str, Any]) -> tuple[str, str]:
    """Run a container on a new daemon; return its effects, without random ids, and the warnings."""
    daemon = await boot_with_network(mode)
    try:
        response = await create(
            daemon.env,
            msgspec.convert(request, ContainerCreateRequest),
            "box",
            admission=UNRESTRICTED,
        )
        await start(daemon.env, response.Id)
        await run_ready_tasks()
    finally:
        await daemon.kill()
    store = daemon.env.networks.store
    sandbox = store.sandbox(response.Id)
    effects = (
        daemon.bundles.specs[response.Id],
        daemon.monitor.specs[response.Id],
        daemon.machine.texts,
        daemon.machine.links.get(response.Id),
        sandbox and (sandbox.port_mappings, sandbox.nameservers, store.view(response.Id)),
        sandbox and [endpoint.settings.DNSNames for endpoint in sandbox.endpoints],
    )
    return re.sub(r"[0-9a-f]{7,}", "ID", repr(effects)), "\n".join(response.Warnings)


async def assert_not_dropped(
    name: str, mode: str, plain: Mapping[str, Any], changed: Mapping[str, Any]
) -> None:
    """Assert that the field `name`, by which two requests differ, is not dropped silently."""
    if (key := repr(plain)) not in _plain_effects:
        _plain_effects[key], warnings = await observe(mode, plain)
        assert not warnings
        assert await observe(mode, plain) == (_plain_effects[key], ""), "effects must be repeatable"
    plain_effects = _plain_effects[key]
    try:
        effects, warnings = await observe(mode, changed)
    except SkepError:
        return
    is_named = name in warnings or WORDS.get(name, name) in warnings
    assert is_named or effects != plain_effects, f"{name} is dropped; warnings: {warnings!r}"
    assert effects == plain_effects or f"{name} is ignored" not in warnings


def build_request(mode: str, name: str, **host_config: Any) -> dict[str, Any]:
    """Return the plain request with which a field is compared."""
    host_config["NetworkMode"] = "container:donor" if mode == "joined" else mode
    # A container cannot expose ports in another's network.
    companions = {} if mode == "joined" else COMPANIONS.get(name, {})
    return {"Image": "busybox", "HostConfig": host_config, **companions}


def with_sample(request: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return a request with the sample of a field."""
    if name in CONFIG:
        return {**request, name: CONFIG[name]}
    return {**request, "HostConfig": {**request["HostConfig"], name: HOST_CONFIG[name]}}


@pytest.mark.parametrize("name", [*CONFIG, *HOST_CONFIG])
async def test_field_of_create_is_not_dropped(name: str) -> None:
    plain = build_request("bridge", name)

    await assert_not_dropped(name, "bridge", plain, with_sample(plain, name))


@pytest.mark.parametrize(
    ("name", "setting"),
    [
        *((name, {"Privileged": True}) for name in ("CapDrop", "DeviceCgroupRules", "Devices")),
        *((name, {"Privileged": True}) for name in ("MaskedPaths", "ReadonlyPaths", "SecurityOpt")),
        *(("ShmSize", {"IpcMode": mode}) for mode in ("host", "none")),
        *((name, {"UTSMode": "host"}) for name in ("Hostname", "Domainname")),
    ],
    ids=str,
)
async def test_field_is_not_dropped_because_of_another(name: str, setting: dict[str, Any]) -> None:
    plain = build_request("bridge", name, **setting)

    await assert_not_dropped(name, "bridge", plain, with_sample(plain, name))


@pytest.mark.parametrize("mode", NETWORK_MODES[1:])
@pytest.mark.parametrize("name", NETWORK_OPTIONS)
async def test_network_option_is_not_dropped_in_any_mode(name: str, mode: str) -> None:
    if (name, mode) == ("NetworkDisabled", "none"):
        name = "MacAddress"  # `none` is what the field asks for
    plain = build_request(mode, name)

    await assert_not_dropped(name, mode, plain, with_sample(plain, name))


@pytest.mark.parametrize("mode", NETWORK_MODES)
@pytest.mark.parametrize("name", [*ENDPOINT, *ADDRESSES])
async def test_endpoint_setting_is_not_dropped_in_any_mode(name: str, mode: str) -> None:
    plain = build_request(mode, name)
    settings = (
        {name: ENDPOINT[name]} if name in ENDPOINT else {"IPAMConfig": {name: ADDRESSES[name]}}
    )
    others = {}
    if name == "GwPriority" and mode not in {"host", "none", "joined"}:
        others = {"another": {}}
    network = plain["HostConfig"]["NetworkMode"]

    def on_networks(settings: Mapping[str, Any]) -> dict[str, Any]:
        return {**plain, "NetworkingConfig": {"EndpointsConfig": {network: settings, **others}}}

    await assert_not_dropped(name, mode, on_networks({}), on_networks(settings))


@pytest.mark.parametrize("name", RESOURCES)
async def test_field_of_update_is_not_dropped(daemon: Daemon, name: str) -> None:
    container_id = await run_container(daemon)
    request = msgspec.convert({name: RESOURCES[name]}, ContainerUpdateRequest)

    try:
        warnings = "\n".join(await update(daemon.env, container_id, request))
    except SkepError:
        return

    assert daemon.runtime.resources or name in warnings

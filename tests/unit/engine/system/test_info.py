"""What `docker info` prints must be true."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from engine.settings import AddressPool, Settings
from engine.system.info import info
from tests.fakes.host import FakeHost, machine_without
from tests.unit.engine.system.environments import environment


async def test_counts_are_of_this_moment() -> None:
    env = environment()
    listener = env.events.subscribe()

    found = await info(env)

    assert (3, 1, 0, 2) == (
        found.Containers,
        found.ContainersRunning,
        found.ContainersPaused,
        found.ContainersStopped,
    )
    assert (2, 1) == (found.Images, found.NEventsListener)
    listener.close()


async def test_only_runtimes_that_are_installed_are_shown() -> None:
    """The default one in any case: what it lacks is told where it is used."""
    found = await info(environment())
    chosen = await info(environment(Settings(default_runtime="crun")))

    assert ({"runc"}, {"runc", "crun"}) == (set(found.Runtimes), set(chosen.Runtimes))


async def test_settings_are_shown() -> None:
    settings = Settings(
        data_root=Path("/srv/skep"),
        labels=("rack=7",),
        live_restore=False,
        address_pools=(AddressPool("10.1.0.0/16", 24),),
    )

    found = await info(environment(settings))

    assert ("/srv/skep", ["rack=7"], False) == (
        found.DockerRootDir,
        found.Labels,
        found.LiveRestoreEnabled,
    )
    assert found.DefaultAddressPools
    assert ("10.1.0.0/16", 24) == (
        found.DefaultAddressPools[0].Base,
        found.DefaultAddressPools[0].Size,
    )
    assert "runc" == found.DefaultRuntime
    assert "2023-11-14T22:13:20Z" == found.SystemTime


async def test_registries_are_parted_into_networks_and_names() -> None:
    settings = Settings(
        insecure_registries=("10.0.0.0/8", "registry.lan:5000"),
        registry_mirrors=("https://mirror.lan",),
    )

    found = (await info(environment(settings))).RegistryConfig

    assert ["::1/128", "127.0.0.0/8", "10.0.0.0/8"] == found.InsecureRegistryCIDRs
    assert not found.IndexConfigs["registry.lan:5000"].Secure
    assert ["https://mirror.lan"] == found.IndexConfigs["docker.io"].Mirrors


async def test_lacking_limits_are_warned_of() -> None:
    host = FakeHost(machine_without("swap", "pids"), is_forwarding=False)

    found = await info(environment(host=host))

    assert [
        "WARNING: No swap limit support",
        "WARNING: No pids limit support",
        "WARNING: IPv4 forwarding is disabled",
    ] == found.Warnings
    assert not found.SwapLimit
    assert not found.IPv4Forwarding


async def test_machine_with_everything_has_no_warnings() -> None:
    assert [] == (await info(environment())).Warnings


async def test_security_options_follow_the_settings() -> None:
    settings = Settings(no_new_privileges=True, seccomp_profile="/etc/skep/seccomp.json")

    found = await info(environment(settings))

    assert [
        "name=seccomp,profile=/etc/skep/seccomp.json",
        "name=cgroupns",
        "name=no-new-privileges",
    ] == found.SecurityOptions


@pytest.mark.parametrize(
    ("address", "shown"),
    [
        ("http://proxy:3128", "http://proxy:3128"),
        ("http://me:secret@proxy:3128", "http://xxxxx:xxxxx@proxy:3128"),
        ("http://me:se@cret@proxy:3128/x", "http://xxxxx:xxxxx@proxy:3128/x"),
    ],
)
async def test_proxy_credentials_are_masked(
    monkeypatch: pytest.MonkeyPatch, address: str, shown: str
) -> None:
    monkeypatch.setenv("HTTP_PROXY", address)

    assert shown == (await info(environment())).HttpProxy


async def test_info_is_encoded_with_the_names_of_the_api() -> None:
    encoded = msgspec.to_builtins(await info(environment()))

    assert "inactive" == encoded["Swarm"]["LocalNodeState"]
    status = {"org.opencontainers.runtime-spec.features": '{"mountOptions":["rro"]}'}
    assert encoded["Runtimes"] == {"runc": {"path": "runc", "status": status}}
    assert {"NCPU", "MemTotal", "CPUShares", "CpuCfsQuota", "IPv4Forwarding"} <= set(encoded)


async def test_drivers_that_there_are_are_named() -> None:
    """A swarm gives a task that wants one of them only to nodes that name it."""
    found = (await info(environment())).Plugins

    assert ["fluentd", "gelf", "journald", "json-file", "local", "syslog"] == found.Log
    assert ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"] == found.Network

"""GET /info."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from engine.settings import AddressPool, Settings
from engine.system.info import info
from skep.api.access.unrestricted import UNRESTRICTED
from tests.fakes.host import FakeHost, host_info_without
from tests.unit.engine.system.environments import environment


async def test_counts_are_current() -> None:
    env = environment()
    listener = env.events.subscribe(UNRESTRICTED)

    response = await info(env)

    assert (
        response.Containers,
        response.ContainersRunning,
        response.ContainersPaused,
        response.ContainersStopped,
    ) == (3, 1, 0, 2)
    assert (response.Images, response.NEventsListener) == (2, 1)
    listener.close()


async def test_only_installed_runtimes_are_listed() -> None:
    """The default runtime is always listed; a missing binary is reported when it is used."""
    response = await info(environment())
    chosen = await info(environment(Settings(default_runtime="crun")))

    assert (set(response.Runtimes), set(chosen.Runtimes)) == ({"runc"}, {"runc", "crun"})


async def test_settings_are_shown() -> None:
    settings = Settings(
        data_root=Path("/srv/skep"),
        labels=("rack=7",),
        live_restore=False,
        address_pools=(AddressPool("10.1.0.0/16", 24),),
    )

    response = await info(environment(settings))

    assert (
        response.DockerRootDir,
        response.Labels,
        response.LiveRestoreEnabled,
    ) == ("/srv/skep", ["rack=7"], False)
    assert response.DefaultAddressPools
    assert (
        response.DefaultAddressPools[0].Base,
        response.DefaultAddressPools[0].Size,
    ) == ("10.1.0.0/16", 24)
    assert response.DefaultRuntime == "runc"
    assert response.SystemTime == "2023-11-14T22:13:20Z"


async def test_insecure_registries_are_split_into_cidrs_and_names() -> None:
    settings = Settings(
        insecure_registries=("10.0.0.0/8", "registry.lan:5000"),
        registry_mirrors=("https://mirror.lan",),
    )

    response = (await info(environment(settings))).RegistryConfig

    assert response.InsecureRegistryCIDRs == ["::1/128", "127.0.0.0/8", "10.0.0.0/8"]
    assert not response.IndexConfigs["registry.lan:5000"].Secure
    assert response.IndexConfigs["docker.io"].Mirrors == ["https://mirror.lan"]


async def test_unsupported_limits_cause_warnings() -> None:
    host = FakeHost(host_info_without("swap", "pids"), is_forwarding=False)

    response = await info(environment(host=host))

    assert response.Warnings == [
        "WARNING: No swap limit support",
        "WARNING: No pids limit support",
        "WARNING: IPv4 forwarding is disabled",
    ]
    assert not response.SwapLimit
    assert not response.IPv4Forwarding


async def test_fully_supported_host_has_no_warnings() -> None:
    assert (await info(environment())).Warnings == []


async def test_security_options_follow_the_settings() -> None:
    settings = Settings(no_new_privileges=True, seccomp_profile="/etc/skep/seccomp.json")

    response = await info(environment(settings))

    assert response.SecurityOptions == [
        "name=seccomp,profile=/etc/skep/seccomp.json",
        "name=cgroupns",
        "name=no-new-privileges",
    ]


@pytest.mark.parametrize(
    ("address", "shown"),
    [
        ("http://proxy:3128", "http://proxy:3128"),
        ("http://me:secret@proxy:3128", "http://xxxxx:xxxxx@proxy:3128"),
        ("me:secret@proxy:3128", "xxxxx:xxxxx@proxy:3128"),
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

    assert encoded["Swarm"]["LocalNodeState"] == "inactive"
    status = {"org.opencontainers.runtime-spec.features": '{"mountOptions":["rro"]}'}
    assert encoded["Runtimes"] == {"runc": {"path": "runc", "status": status}}
    assert {"NCPU", "MemTotal", "CPUShares", "CpuCfsQuota", "IPv4Forwarding"} <= set(encoded)


async def test_built_in_drivers_are_listed() -> None:
    """The scheduler places a task that needs a driver only on nodes that list it."""
    response = (await info(environment())).Plugins

    assert response.Log == ["fluentd", "gelf", "journald", "json-file", "local", "syslog"]
    assert response.Network == ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"]

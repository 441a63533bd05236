"""The resolv.conf and hosts files of started containers."""

from __future__ import annotations

import pytest

from engine.containers.create import create
from engine.containers.start import start
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from skep.api.types.networks import PortBinding
from tests.fakes.node import Daemon, Machine


async def _resolvers(machine: Machine, network: str) -> str:
    """Return the resolv.conf of a container that was started on a network."""
    daemon = Daemon(machine)
    await daemon.boot()
    request = ContainerCreateRequest(Image="busybox", HostConfig=HostConfig(NetworkMode=network))
    await start(daemon.env, (await create(daemon.env, request, admission=UNRESTRICTED)).Id)
    return machine.texts["resolv.conf"]


async def test_default_bridge_uses_the_upstream_servers_of_systemd_resolved() -> None:
    """On a default Ubuntu host, only those servers know the company's internal names."""
    machine = Machine()
    machine.texts["/etc/resolv.conf"] = "nameserver 127.0.0.53\nsearch corp.example\n"
    upstream = "nameserver 10.0.0.1\nsearch corp.example\n"
    machine.texts["/run/systemd/resolve/resolv.conf"] = upstream

    assert upstream == await _resolvers(machine, "bridge")


async def test_host_network_keeps_the_systemd_stub() -> None:
    machine = Machine()
    machine.texts["/etc/resolv.conf"] = "nameserver 127.0.0.53\n"
    machine.texts["/run/systemd/resolve/resolv.conf"] = "nameserver 10.0.0.1\n"

    assert await _resolvers(machine, "host") == "nameserver 127.0.0.53\n"


@pytest.mark.parametrize(
    ("hostname", "domain", "names"),
    [
        ("mail", "", "mail"),
        ("mail", "example.test", "mail.example.test mail"),
        ("mail.example.test", "", "mail.example.test mail"),
        ("mail.eu", "example.test", "mail.eu.example.test mail.eu mail"),
    ],
)
async def test_hosts_file_has_full_and_short_name(
    daemon: Daemon, hostname: str, domain: str, names: str
) -> None:
    request = ContainerCreateRequest(Image="busybox", Hostname=hostname, Domainname=domain)

    await start(daemon.env, (await create(daemon.env, request, admission=UNRESTRICTED)).Id)

    assert daemon.machine.texts["hosts"].splitlines()[-1].partition("\t")[2] == names


@pytest.mark.parametrize(
    "host_config",
    [
        HostConfig(ExtraHosts=["a=fe80::1%x\n10.0.0.1 bank"]),
        HostConfig(Dns=["10.0.0.1\nsearch elsewhere"]),
        HostConfig(Dns=["fe80::1%x y"]),
        HostConfig(PortBindings={"80/tcp": [PortBinding("fd00::1%x }", "80")]}),
    ],
)
async def test_address_with_injected_text_is_refused(
    daemon: Daemon, host_config: HostConfig
) -> None:
    with pytest.raises(InvalidArgument, match="invalid IP address"):
        await create(
            daemon.env,
            ContainerCreateRequest(Image="busybox", HostConfig=host_config),
            admission=UNRESTRICTED,
        )

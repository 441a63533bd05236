"""The cached interfaces follow each change of the real kernel at once."""

import os
import subprocess
from contextlib import closing

import pytest

from agent.host import interfaces
from agent.host.cached_interfaces import CachedInterfaces
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

LINK = "cached0"
CHANGES = [
    f"link set {LINK} up",
    f"address add 198.51.100.1/24 dev {LINK}",
    f"link set {LINK} mtu 1400",
    f"route add 203.0.113.0/24 dev {LINK}",
    f"address del 198.51.100.1/24 dev {LINK}",
    f"link set {LINK} down",
]


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


async def read_all(source):
    return (
        await source.list_interfaces(),
        await source.list_addresses(),
        await source.read_host_networks([]),
    )


@pytest.fixture
def cached():
    ip(f"link add {LINK} type bridge")
    ip(f"link set {LINK} addrgenmode none")  # the kernel would add that address later
    with closing(CachedInterfaces()) as cached:
        yield cached
    ip(f"link del {LINK}")


async def test_each_change_shows_in_the_next_reading(cached):
    for change in CHANGES:
        before = await read_all(cached)

        ip(change)

        assert before != await read_all(cached) == await read_all(interfaces), change


async def test_unchanged_machine_is_not_read_again(cached):
    async def is_read_once():
        first = await cached.list_addresses()
        return all([await cached.list_addresses() is first for _ in range(20)])

    await until(is_read_once)  # the kernel may still announce the state of the new link

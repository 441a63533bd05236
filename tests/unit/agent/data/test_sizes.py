"""A slow volume delays no listing, and is not measured more often than its size allows."""

import asyncio
from collections import Counter
from contextlib import closing

import pytest

from agent.data.sizes import LIFETIME_FACTOR, MIN_LIFETIME_S, WAIT_S, VolumeMeter
from skep.api.types.data.node_volumes import ReportedVolume
from tests.stateful.virtual_time import VirtualLoop

HUGE_S = 100


class Node:
    """A meter whose volumes have the number of their measurements as their size."""

    def __init__(self, clock):
        self.clock, self.walks = clock, Counter()
        self._meter = VolumeMeter(self._measure, clock)

    def list_sizes(self, *names, after_s=0, **fields):
        volumes = [ReportedVolume(Name=name, **fields) for name in names]
        self.clock.run_until_complete(self.clock.sleep(after_s))
        return [v.Size for v in self.clock.run_until_complete(self._meter.add_sizes(volumes))]

    async def _measure(self, name):
        self.walks[name] += 1
        if name == "broken":
            raise OSError("input/output error")
        await asyncio.sleep(HUGE_S if name == "huge" else 0)
        return self.walks[name]


@pytest.fixture
def node():
    with closing(VirtualLoop()) as clock:
        yield Node(clock)


def test_huge_volume_gets_its_size_in_a_later_listing(node):
    assert node.list_sizes("huge", "small", "broken") == [None, 1, None]
    assert node.clock.now_s() == pytest.approx(WAIT_S)
    assert node.list_sizes("huge") == [None]
    assert node.list_sizes("huge", after_s=HUGE_S) == [1]


def test_sample_lasts_longer_the_longer_it_took(node):
    node.list_sizes("huge", "small")

    assert node.list_sizes("huge", "small", after_s=HUGE_S + MIN_LIFETIME_S) == [1, 2]
    assert node.list_sizes("huge", after_s=HUGE_S * LIFETIME_FACTOR) == [1]
    assert node.list_sizes("huge", after_s=HUGE_S) == [2]


def test_volume_on_other_storage_is_not_walked(node):
    assert (node.list_sizes("nfs", Storage="shared"), node.walks) == ([None], {})

"""Expired previews leave no entry in the memory of managers and agents."""

import asyncio
import gc
from collections import deque

import pytest

from tests.sim.cluster.scenarios import observe, small

PREFIX = "blog-expired-"
# Each has a fixed limit, or is replaced by the next change.
BOUNDED = {"Scheduler._requirements", "NodeSet._node_trees", "_Round.dirty"}


def list_instances():
    gc.collect()
    packages = ("manager.", "agent.")
    return [item for item in gc.get_objects() if str(type(item).__module__).startswith(packages)]


@pytest.fixture
def older_instances():
    """Provide the objects of earlier tests, whose seed may have given the same ids."""
    return {id(item): item for item in list_instances()}


def list_holders(object_ids, ignored):
    """Return each collection, as CLASS.ATTRIBUTE, that has an id or a name of the previews."""

    def matches(key):
        if isinstance(key, tuple):
            return any(map(matches, key))
        return isinstance(key, str) and (key in object_ids or PREFIX in key)

    return {
        f"{type(item).__name__}.{name}"
        for item in list_instances()
        if id(item) not in ignored
        for name in (*getattr(item, "__dict__", ()), *getattr(type(item), "__slots__", ()))
        if isinstance(value := getattr(item, name, None), dict | set | list | deque)
        if any(map(matches, value))
    }


@pytest.mark.slow
@small
async def test_only_bounded_caches_remember_expired_previews(cluster, older_instances):
    previews, names = observe(cluster), [f"{PREFIX}{number}" for number in range(3)]
    for name in names:
        await previews.install(name, 90)
    networks = await cluster.request("GET", "/networks")
    object_ids = {network["Id"] for network in networks if PREFIX in network["Name"]}
    for path in ("/services", "/tasks", "/secrets"):
        object_ids |= {item["ID"] for item in await cluster.request("GET", path)}
    await cluster.read_overview()
    assert list_holders(object_ids, older_instances) - BOUNDED

    for name in names:
        await previews.wait_forgotten(name)
    await asyncio.sleep(700)  # statistics and reports outlast their tasks
    await cluster.read_overview()

    assert list_holders(object_ids, older_instances) - BOUNDED == set()

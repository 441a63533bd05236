"""Numbers of versions: they count up, never repeat, and cover the versions of release 0.2."""

from __future__ import annotations

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object
from manager.secrets.queries import list_history
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.cluster_errors import NoSuchSecret
from skep.api.types.deploys.contents import Cause
from skep.api.types.secrets import SecretSpec
from tests.fakes.access import user
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.secrets.harness import numbers, rotate, start, store_unnumbered_versions


async def test_history_has_number_author_cause_and_users() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await start(cluster)
        await rotate_secret_or_config(env, SECRET, "key", b"two", user("ann"))
        await cluster.settle(lambda: not list_history(env, SECRET, "key")[1].UsedBy)

        history = list_history(env, SECRET, "key")

        assert [(e.Version, e.Cause, e.IsCurrent, e.UsedBy, e.KeptFor) for e in history] == [
            (2, Cause.ROTATED, True, ["web"], []),
            (1, Cause.CREATED, False, [], ["web"]),
        ]
        assert history[0].Author == "ann"


async def test_versions_of_release_0_2_are_numbered_in_order_of_creation() -> None:
    async with service_cluster() as cluster:
        await store_unnumbered_versions(cluster, 3)
        before = list_history(cluster.cluster.env, SECRET, "key")

        await remove_object(cluster.cluster.env, SECRET, "id999")
        await rotate(cluster, b"4")

        assert [(e.Version, e.ID) for e in before] == [(3, "id997"), (2, "id998"), (1, "id999")]
        assert {entry.Cause for entry in before} == {Cause.UNKNOWN}
        assert numbers(cluster) == [2, 3, 4]


async def test_numbers_of_removed_versions_are_not_given_again() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await create_object(env, SECRET, SecretSpec(Name="key", Data=b"1"))
        await rotate(cluster, b"2")
        await rotate(cluster, b"3")
        for entry in list_history(env, SECRET, "key")[:2]:
            await remove_object(env, SECRET, entry.ID)
        assert numbers(cluster) == [1]

        await create_object(env, SECRET, SecretSpec(Name="key", Data=b"4"))

        assert numbers(cluster) == [1, 4]


async def test_history_of_an_unknown_name_is_refused() -> None:
    async with service_cluster() as cluster:
        with pytest.raises(NoSuchSecret):
            numbers(cluster)

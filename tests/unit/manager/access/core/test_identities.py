"""Only managers assign the identities of scopes, and only once all of them can store these."""

from manager.access.core.identities import store_policy
from manager.state.queries.data_owners import get_access_settings, get_scope_id
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, AccessScope
from tests.fakes.small_cluster import small_cluster


def store(tx, **fields):
    policy = AccessPolicy(Scopes=[AccessScope(Stacks=["blog"], **fields)])
    store_policy(tx, policy, new_object_id)
    return get_scope_id(tx, "blog")


async def test_identity_survives_changes_and_cannot_be_requested():
    def change(tx):
        first = store(tx, Name="blog")
        return first, store(tx, Name="blog", Managers=True), store(tx, Name="news", ID=first)

    async with small_cluster() as cluster:
        first, changed, other = await cluster.store.update(change)

    assert first == changed != other


async def test_scope_from_before_the_upgrade_keeps_its_name_as_its_identity(monkeypatch):
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 4)
    async with small_cluster() as cluster:
        await cluster.store.update(lambda tx: store(tx, Name="blog"))
        await cluster.store.update(lambda tx: store(tx, Name="news"))

        await cluster.store.update(lambda tx: tx.raise_schema(5))

        assert await cluster.store.update(lambda tx: store(tx, Name="news")) == "news"
        assert get_access_settings(cluster.store.view()).former_scopes == []

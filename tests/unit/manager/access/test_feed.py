"""The leader's feed of the access policy to the nodes."""

import asyncio
from contextlib import asynccontextmanager

import msgspec
import pytest
from msgspec.structs import replace

from manager.access.feed import AccessFeed
from manager.access.rpc import split_access_update
from manager.dispatcher.agent_sessions import NoSession
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings, StoredUser
from skep.api.access.documents import AccessUpdate
from skep.api.types.auth.access import AccessPolicy, AccessScope, User
from skep.api.types.auth.providers import Provider
from skep.process.tasks import cancel
from tests.unit.manager.dispatcher.harness import ARRIVAL, session_harness

POLICY = AccessPolicy(Scopes=[AccessScope(Name="gpu", Nodes=["node.labels.gpu==yes"])])


@asynccontextmanager
async def follow_feed():
    """Provide the store, the feed, and the session id and updates of the worker `w1`."""
    async with session_harness() as harness:
        store, providers = harness.cluster.store, [Provider(Name="corp", Issuer="https://corp")]
        settings = AccessSettings(
            id=ACCESS_SETTINGS_ID,
            policy=replace(POLICY, Providers=providers),
            authority_certificate="CERTIFICATE",
            authority_key="KEY",
        )
        await store.update(lambda tx: tx.access_settings.create(settings))
        feed = AccessFeed(store, harness.sessions)
        running = asyncio.create_task(feed.run())
        session_id = await harness.sessions.register("w1", ARRIVAL)
        try:
            yield store, feed, session_id, feed.watch("w1", session_id)
        finally:
            await cancel(running)


def add_user(name):
    return lambda tx: tx.users.create(StoredUser(id=name, user=User(ID=name, Name=name)))


async def test_node_first_gets_everything_but_the_key_and_the_providers():
    async with follow_feed() as (_, _, _, updates):
        update = await anext(updates)

    assert update.is_complete
    assert update.documents == {
        "policy": msgspec.json.encode(POLICY),
        "authority": b"CERTIFICATE",
        "excluded-scopes": b'["gpu"]',
    }


async def test_slow_node_gets_the_sum_of_the_changes():
    async with follow_feed() as (store, _, _, updates):
        await anext(updates)
        await store.batch([add_user("ann"), add_user("bob")])
        await store.update(lambda tx: tx.users.remove("ann"))

        update = await anext(updates)

    assert not update.is_complete
    assert {key for key, document in update.documents.items() if document} == {"user/bob"}
    assert update.documents["user/ann"] == b""


async def test_new_label_of_a_node_changes_its_scopes():
    def label(tx):
        node = tx.nodes.require("w1")
        tx.nodes.update(replace(node, spec=replace(node.spec, Labels={"gpu": "yes"})))

    async with follow_feed() as (store, _, _, updates):
        await anext(updates)
        await store.update(label)

        assert (await anext(updates)).documents == {"excluded-scopes": b"[]"}


async def test_node_is_behind_until_it_confirms_the_last_change():
    async with follow_feed() as (store, feed, session_id, updates):
        feed.confirm("w1", session_id, (await anext(updates)).sequence)
        await store.update(add_user("ann"))
        assert await feed.wait_confirmed(["w1", "m1"], 0) == ["w1", "m1"]

        feed.confirm("w1", session_id, (await anext(updates)).sequence)

        assert await feed.wait_confirmed(["w1", "m1"], 0) == ["m1"]


async def test_removed_node_gets_no_more_updates():
    async with follow_feed() as (store, _, _, updates):
        await anext(updates)
        await store.update(lambda tx: tx.nodes.remove("w1"))

        with pytest.raises(NoSession):
            await anext(updates)


def test_large_update_is_split_into_messages():
    documents = {f"user/{number}": bytes(300_000) for number in range(10)}

    messages = list(split_access_update(AccessUpdate(7, is_complete=True, documents=documents)))

    assert [message.has_more for message in messages] == [True, True, False]
    assert {k: v for message in messages for k, v in message.documents.items()} == documents
    assert (messages[-1].sequence, messages[-1].is_complete) == (7, True)

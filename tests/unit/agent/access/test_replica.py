"""A node's copy of the access policy."""

import pytest

from agent.access.replica import AccessSync
from agent.link.link import StreamClosed
from manager.access.rpc import split_access_update
from protos import calls
from skep.api.types.auth.access import AccessPolicy, Credential, CredentialKind, User
from tests.fakes.access_source import build_policy
from tests.fakes.link import fake_link
from tests.fakes.records import FakeRecords
from tests.unit.agent.access.harness import start, update

POLICY = build_policy("ann viewer shop")
ANN = User(ID="u1", Name="ann")
TOKEN = Credential(ID="c1", Kind=CredentialKind.TOKEN, UserID="u1", Created=0, Expires=9)
ALL = {"policy": POLICY, "user/u1": ANN, "credential/c1": TOKEN, "excluded-scopes": ["blog"]}


async def test_restarted_node_has_the_policy_and_the_credentials():
    records = FakeRecords()
    await (await start(records)).apply(update(ALL, is_complete=True))

    replica = await start(records)

    assert (replica.get_policy(), replica.find_credential("c1")) == (POLICY, (TOKEN, ANN))
    assert (replica.may_run("shop"), replica.may_run("blog")) == (True, False)


async def test_complete_update_removes_a_credential_that_was_revoked_meanwhile():
    records = FakeRecords()
    replica = await start(records)
    await replica.apply(update(ALL))

    await replica.apply(update({"policy": POLICY, "user/u1": ANN}, is_complete=True))

    assert replica.find_credential("c1") is None
    assert (await start(records)).find_credential("c1") is None


async def test_revocation_holds_on_a_full_disk_and_is_stored_later():
    records = FakeRecords()
    replica = await start(records)
    await replica.apply(update(ALL))

    records.is_failing = True
    await replica.apply(update({"credential/c1": None}))
    assert replica.find_credential("c1") is None
    records.is_failing = False
    await replica.apply(update({}))

    assert (await start(records)).find_credential("c1") is None


async def test_update_that_a_full_disk_refuses_is_confirmed_and_handed_over_for_a_retry():
    records, confirmed, retries = FakeRecords(), [], []

    async def watch(_request):
        records.is_failing = True
        for message in split_access_update(update(ALL, is_complete=True)):
            yield message

    async def confirm(request):
        confirmed.append(request.sequence)

    link = fake_link({calls.WATCH_ACCESS: watch, calls.CONFIRM_ACCESS: confirm})
    sync = AccessSync(await start(records))
    await sync.set_enabled(is_enabled=True)
    with pytest.raises(StreamClosed):
        await sync.run(link, retries.append)
    records.is_failing = False

    assert (confirmed, [await write() for write in retries]) == ([1], [True])
    assert (await start(records)).find_credential("c1") == (TOKEN, ANN)


async def test_node_grants_nothing_until_the_announced_policy_arrives():
    replica = await start(FakeRecords())

    await replica.set_enabled(is_enabled=True)

    assert replica.get_policy() == AccessPolicy()


async def test_unreadable_policy_grants_nothing():
    replica = await start(FakeRecords())

    await replica.apply(update({"policy": {"Grants": "all"}}))

    assert replica.get_policy() == AccessPolicy()


async def test_removal_of_the_policy_leaves_no_record():
    records = FakeRecords()
    replica = await start(records)
    await replica.apply(update(ALL))

    await replica.set_enabled(is_enabled=False)

    assert (replica.get_policy(), records.documents) == (None, {})

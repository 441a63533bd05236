"""A member is unaffected by input from unknown peers, workers and removed members, and garbage."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from datetime import timedelta
from pathlib import Path
from typing import Any

import grpc.aio
import pytest
import pytest_asyncio

from manager.raft.transport.interface import MemberRemoved, WrongMember
from protos.errors import translate_rpc_errors
from protos.skep.v1.raft_pb2 import Greeting, RaftMessage, SnapshotChunk, StepRequest
from skep.api.errors import (
    Forbidden,
    Internal,
    InvalidArgument,
    SkepError,
    Unauthenticated,
    Unavailable,
)
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import Credentials, open_channel
from skep.transport.any_stub import AnyStub
from tests.consensus.cluster import (
    MemberProcess,
    ProcessCluster,
    RequestFailed,
    running_cluster,
    write,
)
from tests.consensus.member import CLUSTER
from tests.support.authority import Authority
from tests.support.waiting import until

STRANGER = Identity("stranger", CertificateRole.MANAGER, CLUSTER)
EXPIRED = timedelta(minutes=-1)


@pytest_asyncio.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[ProcessCluster]:
    """Yield a single-member cluster; afterwards check that its term is unchanged and it works."""
    async with running_cluster(tmp_path, 1) as started:
        before = await started.nodes[0].status()
        yield started
        after = await started.nodes[0].status()
        assert before is not None
        assert after is not None
        assert before["term"] == after["term"]
        await write(started.nodes, "a", 1)


async def make_greeting(node: MemberProcess, **overrides: Any) -> Greeting:
    """Return the greeting of an unknown member to a node."""
    status = await node.status()
    assert status is not None
    return Greeting(
        **{"sender": 4711, "receiver": status["raft_id"], "address": "127.0.0.1:1"} | overrides
    )


async def send_steps(
    node: MemberProcess, credentials: Credentials, requests: Iterable[StepRequest]
) -> None:
    """Send a stream of requests, and raise the node's error if it returns one."""
    async with open_channel(node.address, credentials) as channel:
        with translate_rpc_errors():
            await AnyStub(channel, "skep.v1.Raft").Step(iter(requests), timeout=10)


@pytest.mark.parametrize(
    ("identity", "authority", "valid_for", "error"),
    [
        (STRANGER, Authority("other"), timedelta(days=1), Unavailable),
        (
            Identity("n", CertificateRole.MANAGER, "another"),
            None,
            timedelta(days=1),
            Unauthenticated,
        ),
        (Identity("n", CertificateRole.WORKER, CLUSTER), None, timedelta(days=1), Forbidden),
        (STRANGER, None, EXPIRED, SkepError),
    ],
    ids=["another root", "another cluster", "a worker", "expired"],
)
async def test_wrong_certificates_are_refused(
    cluster: ProcessCluster,
    identity: Identity,
    authority: Authority | None,
    valid_for: timedelta,
    error: type[SkepError],
) -> None:
    issued = (authority or cluster.authority).issue(identity, valid_for)
    credentials = issued.credentials(cluster.authority.certificate)
    hello = StepRequest(greeting=await make_greeting(cluster.nodes[0]))

    with pytest.raises(error):
        await send_steps(cluster.nodes[0], credentials, [hello])


async def test_stream_must_begin_with_a_greeting_for_this_member(cluster: ProcessCluster) -> None:
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    vote = RaftMessage(kind="RAFT_MESSAGE_KIND_VOTE", to=1, sender=4711, term=99)

    with pytest.raises(InvalidArgument, match="must begin with a greeting"):
        await send_steps(node, credentials, [StepRequest(messages=[vote])])
    with pytest.raises(WrongMember):
        await send_steps(
            node, credentials, [StepRequest(greeting=await make_greeting(node, receiver=12))]
        )


async def test_member_cannot_send_messages_as_another_member(cluster: ProcessCluster) -> None:
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    hello = await make_greeting(node)
    other = RaftMessage(kind="RAFT_MESSAGE_KIND_VOTE", to=hello.receiver, sender=1, term=99)

    with pytest.raises(InvalidArgument, match="wrong sender"):
        await send_steps(
            node, credentials, [StepRequest(greeting=hello), StepRequest(messages=[other])]
        )
    with pytest.raises(Forbidden, match="is not node stranger"):
        await send_steps(
            node,
            credentials,
            [StepRequest(greeting=await make_greeting(node, sender=hello.receiver))],
        )


@pytest.mark.parametrize("kind", [0, 20, 21, 22, 23, 77])
async def test_unknown_and_local_message_kinds_are_refused(
    cluster: ProcessCluster, kind: int
) -> None:
    """A forged storage response, in particular, would acknowledge unwritten entries."""
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    hello = await make_greeting(node)
    invalid = RaftMessage(to=hello.receiver, sender=hello.sender, term=99, index=99)
    invalid.kind = kind  # type: ignore[assignment]  # an open enum: any number can be sent

    with pytest.raises(InvalidArgument):
        await send_steps(
            node, credentials, [StepRequest(greeting=hello), StepRequest(messages=[invalid])]
        )


async def test_responses_from_a_non_member_are_ignored(cluster: ProcessCluster) -> None:
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    hello = await make_greeting(node)
    replies = [
        RaftMessage(kind=kind, to=hello.receiver, sender=hello.sender, term=term, index=2**62)  # type: ignore[arg-type]  # numbers by design
        for kind in (3, 5, 7, 10, 14)
        for term in (0, 1, 2)
    ]

    await send_steps(
        node, credentials, [StepRequest(greeting=hello), StepRequest(messages=replies)]
    )


async def test_garbage_fails_only_its_stream(cluster: ProcessCluster) -> None:
    credentials = cluster.credentials(STRANGER)
    async with open_channel(cluster.nodes[0].address, credentials) as channel:
        for method in ("Step", "SendSnapshot"):
            call = channel.stream_unary(f"/skep.v1.Raft/{method}", lambda raw: raw, lambda raw: raw)
            with pytest.raises(grpc.aio.AioRpcError):
                await call(iter([b"\xff\x00garbage" * 100]), timeout=10)


async def test_oversized_message_is_refused(cluster: ProcessCluster) -> None:
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    hello = await make_greeting(node)
    huge = RaftMessage(kind="RAFT_MESSAGE_KIND_VOTE", context=bytes(100 << 20))

    with pytest.raises((InvalidArgument, Internal)):
        await send_steps(
            node, credentials, [StepRequest(greeting=hello), StepRequest(messages=[huge])]
        )


async def test_oversized_entry_is_refused_before_it_is_proposed(cluster: ProcessCluster) -> None:
    with pytest.raises(RequestFailed, match="ProposalTooLarge"):
        await cluster.nodes[0].request("write", key="a", value=1, ballast=100 << 20)


@pytest.mark.parametrize("chunk_count", [0, 3])
async def test_incomplete_snapshot_is_discarded(cluster: ProcessCluster, chunk_count: int) -> None:
    """The stream ends early, or announces more chunks than it sent."""
    node, credentials = cluster.nodes[0], cluster.credentials(STRANGER)
    hello = await make_greeting(node)
    message = RaftMessage(
        kind="RAFT_MESSAGE_KIND_SNAPSHOT", to=hello.receiver, sender=hello.sender, term=99
    )
    message.snapshot.index, message.snapshot.term = 10**6, 99
    chunks = [SnapshotChunk(greeting=hello, message=message), SnapshotChunk(piece=b"half")]
    chunks += [SnapshotChunk(pieces=chunk_count)] if chunk_count else []

    async with open_channel(node.address, credentials) as channel:
        with pytest.raises(InvalidArgument), translate_rpc_errors():
            await AnyStub(channel, "skep.v1.Raft").SendSnapshot(iter(chunks), timeout=10)


async def test_removed_member_is_notified_and_rejected(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        removed = (await cluster.followers())[0]
        status = await removed.status()
        assert status is not None
        await leader.request("remove", raft_id=status["raft_id"])
        hello = await make_greeting(leader, sender=status["raft_id"])

        async def is_notified() -> bool:
            current = await removed.status()
            return current is not None and current["removed"]

        await until(is_notified, "the removed member to be notified")
        with pytest.raises(MemberRemoved):
            await send_steps(leader, cluster.credentials(STRANGER), [StepRequest(greeting=hello)])
        await write([leader], "a", 1)

"""A node gets tokens only for its own live tasks, and only for their audiences."""

from __future__ import annotations

from collections.abc import AsyncIterator

import msgspec
import pytest
from joserfc import jwt
from joserfc.jwk import KeySet
from msgspec.structs import replace

from manager.caller import Caller
from manager.identity import rpc
from manager.identity.core.claims import TokenRefused
from manager.identity.core.documents import build_key_set
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from protos.skep.v1.identity_pb2 import IssueTokenRequest, IssueTokenResponse
from skep.api.errors import InvalidArgument
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretReference, SecretSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.vault.core.settings import VaultSettings
from tests.fakes.features_env import create_features_env
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster

TASK = Task(
    id="t1",
    service_id="s1",
    service_name="shop_web",
    service_labels={NAMESPACE_LABEL: "shop", "skep.identity.audience": "sts.amazonaws.com"},
    slot=1,
    node_id="w1",
    desired_state=TaskState.RUNNING,
    status=TaskStatus(State=TaskState.PREPARING),
)


@pytest.fixture
async def cluster() -> AsyncIterator[SmallCluster]:
    async with small_cluster(workers=2) as cluster:
        yield cluster


async def request_token(
    cluster: SmallCluster, task: Task, audience: str = "sts.amazonaws.com", lifetime_s: int = 0
) -> IssueTokenResponse:
    async def read_barrier() -> None:
        await cluster.store.update(lambda tx: tx.tasks.create(task))

    request = IssueTokenRequest(task_id="t1", audience=audience, lifetime_s=lifetime_s)
    env = create_features_env(cluster.store, None, read_barrier=read_barrier)
    return await rpc.sign_token(env, Caller("w1"), request)


async def test_token_names_its_task_and_verifies_with_the_published_keys(
    cluster: SmallCluster,
) -> None:
    response = await request_token(cluster, TASK)

    keys = build_key_set(cluster.store.view())
    claims = jwt.decode(response.token, KeySet.import_key_set(keys), ["RS256"]).claims
    now_s = NOW_NS // 10**9
    assert keys["keys"][0].keys() == {"kty", "n", "e", "kid", "use", "alg"}
    assert (response.lifetime_s, response.vault_settings) == (3600, b"")
    assert claims.pop("jti")
    assert claims == {
        "iss": "urn:skep:c1",
        "sub": "service:shop:shop_web",
        "aud": "sts.amazonaws.com",
        "iat": now_s,
        "nbf": now_s - 60,
        "exp": now_s + 3600,
        "kind": "task",
        "cluster_id": "c1",
        "stack": "shop",
        "service": "shop_web",
        "service_id": "s1",
        "task": "shop_web.1.t1",
        "task_id": "t1",
        "node": "host-w1",
        "node_id": "w1",
    }


async def test_token_names_the_owner_of_the_service_as_its_stack(cluster: SmallCluster) -> None:
    await cluster.store.update(lambda tx: tx.services.create(Service(id="s1", owner="blog")))

    response = await request_token(cluster, TASK)

    keys = KeySet.import_key_set(build_key_set(cluster.store.view()))
    claims = jwt.decode(response.token, keys, ["RS256"]).claims
    assert (claims["stack"], claims["sub"]) == ("blog", "service:blog:shop_web")


@pytest.mark.parametrize(
    "changes",
    [
        {"id": "other"},
        {"node_id": "w2"},
        {"desired_state": TaskState.SHUTDOWN},
        {"status": TaskStatus(State=TaskState.FAILED)},
        {"service_labels": {}},
    ],
)
async def test_token_is_refused_for_a_foreign_or_ended_task(
    cluster: SmallCluster, changes: dict
) -> None:
    with pytest.raises(TokenRefused):
        await request_token(cluster, replace(TASK, **changes))

    assert not cluster.store.view().signing_keys


@pytest.mark.parametrize("audience", ["vault", "skep-sync", ""])
async def test_token_is_refused_for_another_audience(cluster: SmallCluster, audience: str) -> None:
    task = replace(TASK, service_labels={"skep.identity.audience": "skep-sync"})

    with pytest.raises(TokenRefused):
        await request_token(cluster, task, audience)


@pytest.mark.parametrize("stack", ["*", "+", "shop/../bank", "_"])
async def test_stack_name_cannot_widen_a_policy(cluster: SmallCluster, stack: str) -> None:
    task = replace(TASK, service_labels={**TASK.service_labels, NAMESPACE_LABEL: stack})

    with pytest.raises(InvalidArgument, match="cannot have an identity"):
        await request_token(cluster, task)


async def test_task_with_a_leased_secret_gets_a_short_token_and_the_settings(
    cluster: SmallCluster,
) -> None:
    spec = SecretSpec(Name="db", Driver=Driver("vault", {"mode": "leased", "path": "a/b"}))
    await cluster.store.update(lambda tx: tx.secrets.create(Secret(id="db", spec=spec)))
    await cluster.set_labels({"skep.vault.address": "http://vault:8200"})
    container = ContainerSpec(Secrets=[SecretReference(SecretID="db")])
    task = replace(TASK, spec=TaskSpec(ContainerSpec=container))

    response = await request_token(cluster, task, "vault", lifetime_s=10**6)

    settings = msgspec.msgpack.decode(response.vault_settings, type=VaultSettings)
    assert (response.lifetime_s, settings.address) == (300, "http://vault:8200")

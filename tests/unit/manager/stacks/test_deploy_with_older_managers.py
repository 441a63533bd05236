"""While a manager runs release 0.3.0, deploys work as before, and newer requests are refused."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace

import msgspec
import pytest
from starlette.requests import Request

from manager.server.feature_gate import FeatureGate
from manager.stacks.status import inspect_stack
from manager.upgrades.core.features import FeatureUnavailable
from skep.api.types.stacks import DeployState, StackDeployRequest
from tests.fakes import small_cluster
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack


@pytest.fixture
def shop(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    monkeypatch.setattr(small_cluster, "SCHEMA", 3)
    cluster = Shop()
    yield cluster
    cluster.close()


def test_crashing_deploy_is_rolled_back_without_the_newer_fields(shop: Shop) -> None:
    state = shop.deploy(stack(service("web", BROKEN)), CheckoutCommit="aaa")

    status = inspect_stack(shop.env, "shop")
    assert (state, status.FailedTasks, status.Revision.Commit) == (DeployState.ROLLED_BACK, [], "")


@pytest.mark.parametrize(
    "fields", [{"Message": "a"}, {"Commit": "a"}, {"Replace": True}, {"SkipCanary": True}]
)
def test_newer_field_is_refused_before_it_reaches_an_older_leader(shop: Shop, fields: dict) -> None:
    request = StackDeployRequest(Spec=stack(service("web")), **fields)
    forwarded = []

    async def forward(scope, receive, _send) -> None:
        forwarded.append(await Request(scope, receive).body())

    async def read_barrier() -> None:
        """Return at once: the state is current."""

    async def post(body: StackDeployRequest) -> None:
        async def receive() -> dict:
            return {"type": "http.request", "body": msgspec.json.encode(body)}

        scope = {"type": "http", "method": "POST", "path": "/stacks/shop/deploy", "headers": []}
        gate = FeatureGate(forward, shop.leader.store, SimpleNamespace(read_barrier=read_barrier))
        await gate(scope, receive, None)

    with pytest.raises(FeatureUnavailable):
        shop.call(post(request))
    with pytest.raises(FeatureUnavailable):
        shop.start(request.Spec, **fields)
    shop.call(post(StackDeployRequest(Spec=request.Spec, CheckoutCommit="aaa")))

    assert (len(forwarded), shop.services) == (1, [])

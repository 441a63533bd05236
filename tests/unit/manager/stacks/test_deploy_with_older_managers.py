"""While a manager runs release 0.3.0, deploys work as before, and newer requests are refused."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace
from starlette.requests import Request

from manager.server.feature_gate import FeatureGate
from manager.stacks.status import inspect_stack
from manager.state.core.transaction import Transaction
from manager.upgrades.core.features import FeatureUnavailable
from skep.api.compatibility import Compatibility, CompatibilityLevel
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import DeployState, StackDefaults, StackDeployRequest, StackSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.fakes import small_cluster
from tests.stateful.specs import with_container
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


def send(shop: Shop, request: StackDeployRequest, action: str = "deploy") -> bytes:
    return send_to(shop, f"/stacks/shop/{action}", request)


def send_to(shop: Shop, path: str, request: msgspec.Struct) -> bytes:
    """Send a request through the gate; return the body that the leader would get."""
    forwarded = []

    async def forward(scope, receive, _send) -> None:
        forwarded.append(await Request(scope, receive).body())

    async def read_barrier() -> None:
        """Return at once: the state is current."""

    async def receive() -> dict:
        return {"type": "http.request", "body": msgspec.json.encode(request)}

    async def post() -> None:
        scope = {
            "type": "http",
            "query_string": b"",
            "method": "POST",
            "path": path,
            "headers": [],
        }
        gate = FeatureGate(forward, shop.leader.store, SimpleNamespace(read_barrier=read_barrier))
        await gate(scope, receive, None)

    shop.call(post())
    return b"".join(forwarded)


@pytest.mark.parametrize(
    "fields", [{"Message": "a"}, {"Commit": "a"}, {"Replace": True}, {"SkipCanary": True}]
)
def test_newer_field_is_refused_before_it_reaches_an_older_leader(shop: Shop, fields: dict) -> None:
    request = StackDeployRequest(Spec=stack(service("web")), **fields)
    older = StackDeployRequest(Spec=request.Spec, CheckoutCommit="aaa")

    with pytest.raises(FeatureUnavailable):
        send(shop, request)
    with pytest.raises(FeatureUnavailable):
        shop.start(request.Spec, **fields)

    assert (send(shop, older), shop.services) == (msgspec.json.encode(older), [])


def request_defaults(level):
    return StackDeployRequest(Spec=stack(service("web")), Defaults=StackDefaults(level))


@pytest.mark.parametrize(
    ("path", "build"),
    [
        ("/cluster/compatibility", lambda level: Compatibility(CompatibilityLevel(level))),
        ("/stacks/shop/plan", request_defaults),
        ("/stacks/shop/deploy", request_defaults),
    ],
)
def test_level_0_5_is_refused_before_it_reaches_a_leader_of_0_4(monkeypatch, path, build):
    monkeypatch.setattr(small_cluster, "SCHEMA", 4)
    with closing(Shop()) as shop:
        with pytest.raises(FeatureUnavailable, match=r"0\.5\.0 need a newer version"):
            send_to(shop, path, build("0.5.0"))

        assert send_to(shop, path, build("0.4.0")) == msgspec.json.encode(build("0.4.0"))


CACHE = Mount(
    Type="volume",
    Source="shop_tmp",
    Target="/tmp",
    VolumeOptions=VolumeOptions(Labels={"skep.volume": "cache"}),
)
PINNED = SecretSpec(
    Name="shop_key", Driver=Driver(Name="vault"), Labels={"skep.vault.path": "a/b?version=1"}
)


@pytest.mark.parametrize("action", ["deploy", "plan"])
@pytest.mark.parametrize(
    ("spec", "label"),
    [
        (stack(service("web", labels={"skep.dns.early": "on"})), "skep.dns.early"),
        (stack(service("web", labels={"skep.http.retry": "never"})), "skep.http.retry"),
        (stack(service("web", labels={"skep.secrets.env-file": "a"})), "skep.secrets.env-file"),
        (stack(service("db"), with_container(service("web"), Mounts=[CACHE])), "skep.volume"),
        (StackSpec(Name="shop", Secrets=[PINNED]), "skep.vault"),
    ],
)
def test_newer_label_is_refused_before_it_reaches_an_older_leader(
    shop: Shop, spec: StackSpec, label: str, action: str
) -> None:
    with pytest.raises(FeatureUnavailable, match=rf"\(label {label}\) need a newer version"):
        send(shop, StackDeployRequest(Spec=spec), action)


def test_newer_label_that_an_older_leader_has_stored_does_not_block_a_deploy(shop: Shop) -> None:
    labels = {"skep.dns.early": "auto"}
    shop.deploy(stack(service("web")))

    def store_label(tx: Transaction) -> None:
        (web,) = tx.services
        tx.services.update(replace(web, spec=replace(web.spec, Labels=web.spec.Labels | labels)))

    shop.call(shop.leader.store.update(store_label))
    request = StackDeployRequest(Spec=stack(service("web", "v2", labels=labels)))

    assert send(shop, request) == msgspec.json.encode(request)
    assert shop.deploy(request.Spec) == DeployState.DEPLOYED

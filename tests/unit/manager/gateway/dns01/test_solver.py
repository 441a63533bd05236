"""The leader orders wildcards, with an in-memory CA and in-memory zones."""

from __future__ import annotations

import pytest

from manager.access.core.view import ScopedView
from manager.gateway.core.dns_zones import MAX_WILDCARDS
from manager.gateway.core.orders import OrderStatus
from manager.gateway.core.status import build_gateway_status
from manager.gateway.dns01.request import TxtAction
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object
from manager.services.remove import remove_service
from skep.api.errors import InvalidArgument, SkepError
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretSpec
from tests.fakes.acme import DAY_S, https_cluster, https_spec
from tests.fakes.dns_zones import APEX, CHALLENGE, WILDCARD, format_zone
from tests.unit.manager.gateway.core.certificates import rotate

HOST = f"pr-1.{APEX}"
WRONG_TOKEN = format_zone({"auth_token": "wrong"})


@pytest.fixture
async def cluster():
    async with https_cluster() as instance:
        await instance.elect()
        yield instance


def list_ordered(cluster):
    return [order.host for order in cluster.acme.orders]


async def advance_until(cluster, condition, step_s=1):
    await cluster.until(lambda: condition() or cluster.services.advance(step_s))


async def wait_for_problem(cluster, text):
    await advance_until(cluster, lambda: text in str(cluster.problems()))


async def wait_issued(cluster, replaced=b""):
    """Return the wildcard's certificate, once it is issued and no value remains."""

    def is_done():
        stored = cluster.stored(WILDCARD)
        return stored and stored.issued and stored.issued.pem != replaced and not stored.txt_records

    await advance_until(cluster, is_done, 0.2)
    assert cluster.zones.values == set()
    return cluster.stored(WILDCARD).issued.pem


async def test_covered_names_wait_for_the_wildcard_and_deeper_names_order_their_own(cluster):
    cluster.zones.failing = {TxtAction.CHECK_PRESENT}
    await cluster.use_zones(format_zone())
    await cluster.services.create(https_spec(f"{HOST},{APEX},{WILDCARD},api.{HOST}", "acme"))
    await wait_for_problem(cluster, f"cannot publish the TXT record {CHALLENGE}: check-present")
    await cluster.until(cluster.served)
    assert len(cluster.problems()) == 1

    cluster.services.advance(3600)  # longer than the CA may take
    cluster.zones.failing.clear()
    pem = await wait_issued(cluster)

    assert [name for name, p in cluster.served().items() if p == pem] == [HOST, APEX, WILDCARD]
    assert (sorted(list_ordered(cluster)), cluster.problems()) == ([WILDCARD, f"api.{HOST}"], [])


async def test_wildcard_is_renewed_without_any_service(cluster):
    await cluster.use_zones(format_zone())
    await cluster.services.create(https_spec(HOST, "acme"))
    first = await wait_issued(cluster)
    await remove_service(cluster.env, "web")

    cluster.services.advance(61 * DAY_S)
    second = await wait_issued(cluster, first)
    await cluster.services.create(https_spec(HOST, "acme"))

    assert (cluster.served(), list_ordered(cluster)) == ({HOST: second}, [WILDCARD] * 2)


@pytest.mark.slow_cases
@pytest.mark.parametrize("action", [TxtAction.ADD, TxtAction.CHECK_PRESENT, TxtAction.REMOVE])
async def test_new_leader_continues_after_any_request(cluster, action):
    cluster.zones.hanging = {action}
    await cluster.use_zones(format_zone())
    await cluster.until(lambda: action in cluster.zones.actions)

    cluster.zones.hanging.clear()
    await cluster.elect()
    await wait_issued(cluster)

    assert list_ordered(cluster) == [WILDCARD]


async def test_hanging_zone_does_not_hold_up_other_names(cluster):
    cluster.zones.hanging = {TxtAction.ADD}
    wildcards = [f"*.w{number}.example.com" for number in range(MAX_WILDCARDS)]
    await cluster.use_zones(format_zone(wildcards=wildcards))
    await cluster.until(lambda: all((c := cluster.stored(w)) and c.txt_records for w in wildcards))

    await cluster.services.create(https_spec("shop.example.com", "acme"))

    await cluster.until(cluster.served)
    assert cluster.zones.actions == [TxtAction.ADD]  # one change of a zone at a time


async def test_refused_order_leaves_no_value_and_names_the_delegation(cluster):
    cluster.acme.failing.add(WILDCARD)
    await cluster.use_zones(format_zone(name="acme.test", delegated_name="shop.acme.test"))

    await wait_for_problem(cluster, f"check that {CHALLENGE} is a CNAME to shop.acme.test")
    await cluster.until(lambda: not cluster.zones.values)


async def test_order_that_the_ca_never_validates_times_out(cluster):
    cluster.acme.answer_challenge = lambda _: None
    await cluster.use_zones(format_zone())

    await advance_until(cluster, lambda: TxtAction.REMOVE in cluster.zones.actions, 20)

    assert "did not finish the order in time" in cluster.problems()[0]
    assert cluster.zones.actions[:3] == ["add", "check-present", "remove"]


async def test_withdrawn_zone_is_cleaned_with_its_former_credentials(cluster):
    await cluster.use_zones(format_zone(delay=3600))
    await cluster.until(lambda: cluster.zones.values)

    await cluster.label({"skep.acme.dns": ""})

    await cluster.until(lambda: not cluster.zones.values)
    assert cluster.acme.orders[0].status == OrderStatus.CHALLENGED
    await advance_until(cluster, lambda: cluster.stored(WILDCARD) is None, 600)


async def test_value_without_credentials_is_reported_until_a_person_removes_it(cluster):
    await cluster.use_zones(format_zone(delay=3600))
    await cluster.until(lambda: cluster.zones.values)
    await cluster.stop()
    await cluster.label({"skep.acme.dns": ""})
    await remove_object(cluster.env, SECRET, "zones")
    await cluster.elect()

    await advance_until(cluster, lambda: cluster.zones.actions.count("check-absent") > 1, 600)
    assert f"wildcard-0 of {CHALLENGE}: the credentials for example.com" in cluster.problems()[0]

    cluster.zones.values.clear()
    await advance_until(cluster, lambda: cluster.stored(WILDCARD) is None, 600)
    assert cluster.zones.actions.count("check-absent") < 5


async def test_failing_removal_is_reported_and_does_not_hold_up_a_renewal(cluster):
    cluster.zones.failing = {TxtAction.REMOVE}
    await cluster.use_zones(format_zone())
    await cluster.services.create(https_spec(HOST, "acme"))
    await wait_for_problem(cluster, "cannot remove the TXT value")
    first = cluster.served()

    cluster.services.advance(61 * DAY_S)
    await cluster.until(lambda: cluster.served() != first)
    cluster.zones.failing.clear()

    await wait_issued(cluster)
    assert cluster.problems() == []


async def test_name_renews_its_own_certificate_until_the_wildcard_works(cluster):
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(cluster.served)
    own = cluster.served()
    await cluster.use_zones(WRONG_TOKEN)
    assert cluster.served() == own

    cluster.services.advance(61 * DAY_S)
    await cluster.until(lambda: cluster.served() != own)
    await rotate(cluster, "zones", format_zone())
    pem = await wait_issued(cluster)

    assert cluster.served() == {HOST: pem}


async def test_withdrawn_wildcard_serves_until_names_have_their_own(cluster):
    await cluster.use_zones(format_zone())
    await cluster.services.create(https_spec(f"{HOST},{WILDCARD}", "acme"))
    pem = await wait_issued(cluster)
    cluster.confirms.clear()

    await cluster.label({"skep.acme.dns": ""})

    assert cluster.served() == {HOST: pem, WILDCARD: pem}
    cluster.confirms.set()
    await cluster.until(lambda: cluster.served()[HOST] != pem)
    assert cluster.problems() == [
        f"{WILDCARD} gets no new certificate: the secret of the label skep.acme.dns lacks it"
    ]


async def test_scope_sees_only_the_failure_of_a_wildcard_that_it_uses(cluster):
    await cluster.use_zones(WRONG_TOKEN)
    await cluster.services.create(https_spec(HOST, "acme", **{NAMESPACE_LABEL: "shop"}))
    await wait_for_problem(cluster, "wrong token")
    state, now_ns = cluster.services.store.view()._state, cluster.services.now_ns()

    shop, blog = (build_gateway_status(ScopedView(state, [s]), {}, now_ns) for s in ("shop", "b"))

    assert [shop.Routes[0].CertificateError] == shop.Problems == cluster.problems()
    assert (blog.Problems, blog.Wildcards) == ([], [])


async def test_secret_in_use_cannot_be_removed_or_spoiled(cluster):
    await cluster.use_zones(format_zone())

    with pytest.raises(SkepError, match="the swarm"):
        await remove_object(cluster.env, SECRET, "zones")
    with pytest.raises(InvalidArgument, match="not valid TOML"):
        await rotate(cluster, "zones", b"zone: example.com")


async def test_secret_of_a_stack_is_refused(cluster):
    spec = SecretSpec(Name="shop_zones", Data=format_zone(), Labels={NAMESPACE_LABEL: "shop"})
    await create_object(cluster.env, SECRET, spec)

    with pytest.raises(InvalidArgument, match="belongs to the stack shop"):
        await cluster.label({"skep.acme.dns": "shop_zones"})

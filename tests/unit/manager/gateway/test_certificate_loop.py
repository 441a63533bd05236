"""The leader orders and renews certificates, with an in-memory ACME server."""

from __future__ import annotations

import subprocess
import sys

import pytest

from manager.gateway.core.orders import AcmeError, OrderStatus, RenewalInfo
from manager.services.remove import remove_service
from tests.fakes.acme import DAY_S, https_cluster, https_spec
from tests.fakes.web_certificates import make_certificate

HOST = "shop.example.com"


@pytest.fixture
async def cluster():
    async with https_cluster() as instance:
        await instance.elect()
        yield instance


async def issue(cluster):
    """Create a service, and return its certificate once the loop is idle."""
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(lambda: cluster.served() and cluster.stored(HOST).issued.advice_ns)
    return cluster.served()


async def run_for(cluster, seconds):
    """Let the loop run for some seconds of the fake clock."""
    end_ns = cluster.services.now_ns() + seconds * 10**9
    await cluster.until(lambda: cluster.services.now_ns() >= end_ns)


async def test_challenge_waits_for_the_nodes_and_a_new_leader_continues_the_order(cluster):
    cluster.confirms.clear()
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(lambda: cluster.stored(HOST))
    await run_for(cluster, 1)

    assert cluster.route().acme_thumbprint != ""
    assert cluster.acme.orders[0].status == OrderStatus.CHALLENGED
    assert cluster.problems() == [
        f"{HOST} has no certificate from the CA yet: its order is in progress"
    ]

    await cluster.elect()
    cluster.confirms.set()
    await cluster.until(cluster.served)

    assert (len(cluster.acme.orders), cluster.problems()) == (1, [])


async def test_node_that_never_confirms_only_delays_a_certificate(cluster):
    cluster.confirms.clear()
    await cluster.services.create(https_spec(HOST, "acme"))

    await cluster.until(lambda: cluster.services.advance(2) or cluster.served())


async def test_failing_name_does_not_block_the_others(cluster):
    cluster.acme.failing.add("bad.test")
    preview = {"skep.http.preview-host": "next.test"}
    await cluster.services.create(https_spec(f"bad.test,{HOST}", "acme", **preview))

    await cluster.until(lambda: len(cluster.served()) == 2 and "no such" in str(cluster.problems()))
    await run_for(cluster, 1)

    assert sorted(o.host for o in cluster.acme.orders) == ["bad.test", "next.test", HOST]
    cluster.acme.failing.clear()
    cluster.services.advance(60)
    await cluster.until(lambda: len(cluster.served()) == 3)


async def test_old_certificate_is_served_while_the_acme_server_is_down(cluster):
    first = await issue(cluster)
    cluster.services.advance(59 * DAY_S)
    await run_for(cluster, 1)
    assert len(cluster.acme.orders) == 1

    cluster.acme.outage = AcmeError("cannot reach it")
    cluster.services.advance(2 * DAY_S)
    await cluster.until(cluster.problems)

    assert cluster.served() == first
    assert "and its renewal failed: cannot reach it; the next attempt" in cluster.problems()[0]
    cluster.acme.outage = None
    cluster.services.advance(60)
    await cluster.until(lambda: cluster.served() != first)
    assert cluster.problems() == []


async def test_renewal_information_brings_a_renewal_forward(cluster):
    first = await issue(cluster)

    cluster.acme.advice = RenewalInfo(cluster.services.now_ns())
    cluster.services.advance(DAY_S)

    await cluster.until(lambda: cluster.served() != first)


async def test_certificate_outlives_its_service_until_it_expires(cluster):
    first = await issue(cluster)
    await remove_service(cluster.env, "web")
    await run_for(cluster, 1)

    assert await issue(cluster) == first

    await remove_service(cluster.env, "web")
    cluster.services.advance(91 * DAY_S)
    await cluster.until(lambda: cluster.stored(HOST) is None)
    assert len(cluster.acme.orders) == 1


async def test_previous_secret_serves_until_the_first_order_is_done(cluster):
    own = make_certificate(HOST).pem
    await cluster.add_secret("tls", own)
    service_id = await cluster.services.create(https_spec(HOST, "tls"))
    cluster.confirms.clear()

    await cluster.services.change(service_id, https_spec(HOST, "acme"))

    assert cluster.served() == {HOST: own}
    cluster.confirms.set()
    await cluster.until(lambda: cluster.served()[HOST] != own)


def test_manager_does_not_import_the_acme_library_at_its_start():
    code = "import sys, manager.wiring; print({'acme', 'josepy', 'requests'} & set(sys.modules))"

    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"

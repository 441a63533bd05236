"""Certificates from secrets: creation, rotation and removal, as users request them."""

from __future__ import annotations

import pytest

from api.access.principal import SYSTEM
from api.errors import InvalidArgument
from manager.cluster.secrets import SECRET
from manager.cluster.secrets_and_configs import remove_object
from manager.cluster.services.create import create_service
from manager.cluster.services.remove import remove_service
from manager.cluster.services.update import roll_back_service
from manager.secrets.core.retention import split_surplus
from manager.secrets.queries import list_usage
from manager.secrets.rotate import rotate_secret_or_config
from tests.fakes.acme import https_cluster, https_spec
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.web_certificates import make_certificate

HOST = "shop.example.com"
FIRST, SECOND = (make_certificate(HOST, start_ns=NOW_NS) for _ in range(2))
OTHER = make_certificate("other.example.com", start_ns=NOW_NS)
STACK = {"com.docker.stack.namespace": "shop"}


@pytest.fixture
async def cluster():
    async with https_cluster() as started:
        await started.add_secret("tls", FIRST.pem)
        yield started


async def rotate(cluster, name, data):
    return await rotate_secret_or_config(cluster.env, SECRET, name, data, SYSTEM)


@pytest.mark.parametrize(
    ("hosts", "value", "reason"),
    [
        (HOST, "missing", "secret not found: missing"),
        (HOST, "", "write acme, the name of a secret"),
        (HOST, "a,b,c", "two names as CERT,KEY"),
        (HOST, "tls\n;x", "write acme"),
        (f"{HOST},a.example.com", "tls", f"secret tls has a certificate for {HOST}, not for a.ex"),
        ("*.example.com", "acme", r"the wildcard \*.example.com"),
        ("10.0.0.1", "ACME", "the IP address 10.0.0.1"),
    ],
)
async def test_unusable_label_is_refused_by_name(cluster, hosts, value, reason):
    with pytest.raises(InvalidArgument, match=f"label skep.http.certificate: .*{reason}"):
        await cluster.services.create(https_spec(hosts, value))

    assert list(cluster.services.store.view().services) == []


async def test_label_needs_a_host(cluster):
    spec = https_spec(HOST, "tls")
    del spec.Labels["skep.http.host"]

    with pytest.raises(InvalidArgument, match=r"it needs skep\.http\.host"):
        await cluster.services.create(spec)


async def test_key_pasted_into_the_label_is_not_quoted(cluster):
    with pytest.raises(InvalidArgument) as refusal:
        await cluster.services.create(https_spec(HOST, FIRST.key.decode()))

    assert "PRIVATE" not in refusal.value.message


async def test_preview_host_must_be_covered(cluster):
    spec = https_spec(HOST, "tls", **{"skep.http.preview-host": "next.example.com"})

    with pytest.raises(InvalidArgument, match=r"not for next\.example\.com"):
        await cluster.services.create(spec)


async def test_expired_certificate_is_served_with_a_warning(cluster):
    cluster.services.advance(91 * 24 * 3600)

    created = await create_service(cluster.env, https_spec(HOST, "tls"))

    assert created.Warnings == ["the certificate in secret tls expired at 2024-02-12T22:13:20Z"]
    assert cluster.served() == {HOST: FIRST.pem}


async def test_secret_of_the_stack_comes_first(cluster):
    await cluster.services.create(https_spec(HOST, "tls", **STACK))
    assert cluster.served() == {HOST: FIRST.pem}

    with pytest.raises(InvalidArgument, match="secret shop_tls has no certificate"):
        await cluster.add_secret("shop_tls", b"a password")
    await cluster.add_secret("shop_tls", SECOND.pem)

    assert cluster.served() == {HOST: SECOND.pem}
    await remove_object(cluster.env, SECRET, "tls")


async def test_rotation_changes_the_route_and_not_the_service(cluster):
    service_id = await cluster.services.create(https_spec(HOST, "tls"))
    version = cluster.services.service(service_id).spec_version

    rotated = await rotate(cluster, "tls", SECOND.pem)

    assert (rotated.Services, rotated.Warnings) == (["web"], [])
    assert cluster.served() == {HOST: SECOND.pem}
    assert cluster.services.service(service_id).spec_version == version


@pytest.mark.parametrize(
    "data", [b"text", SECOND.chain, FIRST.chain + SECOND.key, OTHER.pem], ids=range(4)
)
async def test_rotation_to_unusable_content_is_refused(cluster, data):
    await cluster.services.create(https_spec(HOST, "tls"))

    with pytest.raises(InvalidArgument, match="service 'web' cannot use this content"):
        await rotate(cluster, "tls", data)

    assert cluster.served() == {HOST: FIRST.pem}


@pytest.mark.parametrize("order", [("chain", "key"), ("key", "chain")])
async def test_two_secrets_serve_the_old_pair_until_both_are_rotated(cluster, order):
    for part in order:
        await cluster.add_secret(part, getattr(FIRST, part))
    await cluster.services.create(https_spec(HOST, "chain, key"))
    old = cluster.services.store.view().secrets.find(name=order[0])

    half = await rotate(cluster, order[0], getattr(SECOND, order[0]))

    assert cluster.served() == {HOST: FIRST.pem}
    assert "the previous certificate serves until both" in half.Warnings[0]
    assert cluster.problems() == [f"service web: {half.Warnings[0]}"]
    with pytest.raises(InvalidArgument, match="in use"):
        await remove_object(cluster.env, SECRET, old.id)

    await rotate(cluster, order[1], getattr(SECOND, order[1]))

    assert (cluster.served(), cluster.problems()) == ({HOST: SECOND.pem}, [])
    await remove_object(cluster.env, SECRET, old.id)


async def test_policy_keeps_the_old_half_of_a_pair_that_is_still_served(cluster):
    for part in ("chain", "key"):
        await cluster.add_secret(part, getattr(FIRST, part))
    await cluster.services.create(https_spec(HOST, "chain, key"))
    keep_one = {"skep.keep-versions": "1"}

    await rotate_secret_or_config(cluster.env, SECRET, "chain", SECOND.chain, SYSTEM, keep_one)

    removable, needed = split_surplus(cluster.env.store.view(), SECRET.table, "chain")
    assert (removable, [version.spec.Data for version in needed]) == ([], [FIRST.chain])
    uses = list_usage(cluster.env, SECRET, "chain")
    assert [(use.Version, use.Service, use.Use) for use in uses] == [(1, "web", "certificate")]


async def test_secret_can_be_removed_only_after_its_service(cluster):
    await cluster.services.create(https_spec(HOST, "tls"))

    with pytest.raises(InvalidArgument, match="'tls' is in use by the following service: web"):
        await remove_object(cluster.env, SECRET, "tls")
    await remove_service(cluster.env, "web")
    await remove_object(cluster.env, SECRET, "tls")


async def test_rollback_to_a_removed_secret_is_refused(cluster):
    service_id = await cluster.services.create(https_spec(HOST, "tls"))
    await cluster.add_secret("next", SECOND.pem)
    await cluster.services.change(service_id, https_spec(HOST, "next"))
    await remove_object(cluster.env, SECRET, "tls")
    version = cluster.services.service(service_id).meta.version_index

    with pytest.raises(InvalidArgument, match="secret not found: tls"):
        await roll_back_service(cluster.env, service_id, version)


async def test_oldest_service_decides_the_certificate_of_a_shared_name(cluster):
    await cluster.add_secret("next", SECOND.pem)
    await cluster.services.create(https_spec(f"{HOST}/plain", None, "plain"))
    await cluster.services.create(https_spec(HOST, "tls"))
    cluster.services.advance(1)

    created = await create_service(cluster.env, https_spec(f"{HOST}/api", "next", "api"))

    assert "the older service 'web' decides" in created.Warnings[0]
    assert [cluster.served(name) for name in ("plain", "web", "api")] == [{HOST: FIRST.pem}] * 3
    await remove_service(cluster.env, "web")
    assert [cluster.served(name) for name in ("plain", "api")] == [{HOST: SECOND.pem}] * 2


async def test_hosts_are_plain_once_the_label_is_removed(cluster):
    service_id = await cluster.services.create(https_spec(HOST, "tls"))

    await cluster.services.change(service_id, https_spec(HOST, None))

    assert cluster.served() == {}

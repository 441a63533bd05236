"""Certificates from secrets: creation, rotation and removal, as users request them."""

from __future__ import annotations

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from engine.gateway.core.haproxy.certificates import normalize
from manager.gateway.core.certificate_admission import check_certificate
from manager.secrets.core.versions import split_surplus
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.queries import list_usage
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.update import roll_back_service
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.types.networking.gateway import MAX_HOSTS_PER_LABEL, MAX_PEM_BYTES
from tests.fakes.acme import https_cluster, https_spec
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.web_certificates import WebCertificate, make_certificate
from tests.unit.manager.gateway.core.certificates import rotate

HOST = "shop.example.com"
FIRST, SECOND = (make_certificate(HOST, start_ns=NOW_NS) for _ in range(2))
OTHER = make_certificate("other.example.com", start_ns=NOW_NS)
STACK = {"com.docker.stack.namespace": "shop"}


@pytest.fixture
async def cluster():
    async with https_cluster() as started:
        await started.add_secret("tls", FIRST.pem)
        yield started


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


DAY_NS = 24 * 3600 * 10**9
ROOT = make_certificate("root", is_authority=True, start_ns=NOW_NS)


def make_authority(**options) -> WebCertificate:
    return make_certificate("ca", issuer=ROOT, is_authority=True, **{"start_ns": NOW_NS, **options})


ISSUER = make_authority()


def issue(**options) -> WebCertificate:
    return make_certificate(HOST, **{"issuer": ISSUER, "start_ns": NOW_NS, **options})


def replace_issuer(certificate: WebCertificate, chain: bytes) -> bytes:
    return certificate.chain.removesuffix(ISSUER.chain) + chain + certificate.key


WORKING = issue()
SIGNING_ONLY = x509.KeyUsage(False, False, False, False, False, True, True, False, False)  # noqa: FBT003 - nine flags
WORSE = {
    "expired at": issue(start_ns=NOW_NS - 91 * DAY_NS).pem,
    "is not valid before": issue(start_ns=NOW_NS + DAY_NS).pem,
    "lacks serverAuth": issue(
        extra_extensions=[x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])]
    ).pem,
    "lacks digitalSignature": issue(extra_extensions=[SIGNING_ONLY]).pem,
    "intermediate certificate that expired": issue(
        issuer=make_authority(start_ns=NOW_NS - 91 * DAY_NS)
    ).pem,
    "not signed by the intermediate": replace_issuer(issue(), make_authority().chain),
    "lacks the intermediate": replace_issuer(issue(), b""),
}


@pytest.fixture
async def serving(cluster):
    await cluster.services.cluster.set_level(NEWEST_LEVEL)
    await cluster.add_secret("site", WORKING.pem)
    await cluster.services.create(https_spec(HOST, "site"))
    return cluster


@pytest.mark.parametrize("reason", WORSE)
async def test_working_certificate_is_not_replaced_by_one_that_clients_reject(serving, reason):
    with pytest.raises(InvalidArgument, match=f"{reason}.*would replace one that works"):
        await rotate(serving, "site", WORSE[reason])

    await serving.add_secret("next", WORSE[reason])
    stored = serving.services.store.view().services.find(name="web")
    with pytest.raises(InvalidArgument, match=f"{reason}.*would replace one that works"):
        await serving.services.store.update(
            lambda tx: check_certificate(tx, https_spec(HOST, "next"), stored)
        )

    assert serving.served() == {HOST: WORKING.pem}


async def test_older_level_only_warns_of_a_missing_intermediate(serving):
    await serving.services.cluster.set_level(CompatibilityLevel.V0_3)

    response = await rotate(serving, "site", WORSE["lacks the intermediate"])

    assert "has no intermediate certificate" in " ".join(response.Warnings)
    with pytest.raises(InvalidArgument, match="expired at"):
        await rotate(serving, "site", WORSE["expired at"])


async def test_second_of_two_secrets_does_not_complete_an_expired_pair(cluster):
    expired = issue(start_ns=NOW_NS - 91 * DAY_NS)
    await cluster.add_secret("cert", WORKING.chain)
    await cluster.add_secret("key", WORKING.key)
    await cluster.services.create(https_spec(HOST, "cert,key"))
    await rotate(cluster, "cert", expired.chain)

    with pytest.raises(InvalidArgument, match="expired at"):
        await rotate(cluster, "key", expired.key)

    assert cluster.served() == {HOST: WORKING.pem}


async def test_expired_certificate_may_be_replaced_by_any(serving):
    serving.services.advance(91 * 24 * 3600)

    response = await rotate(serving, "site", issue().pem)

    assert "expired at" in response.Warnings[0]


@pytest.mark.parametrize(
    ("certificate", "expected"),
    [
        (issue(start_ns=NOW_NS + 60 * 10**9), ""),
        (issue(days=30), "before the one that it replaces"),
        (issue(issuer=None), "is self-signed"),
        (issue(has_alternative_names=False), "no subject alternative name"),
        (issue(key=ec.generate_private_key(ec.SECP521R1())), "some browsers"),
    ],
    ids=range(5),
)
async def test_doubtful_certificate_is_served_with_a_warning(serving, certificate, expected):
    response = await rotate(serving, "site", certificate.pem)

    assert [expected in warning for warning in response.Warnings] == [True] * bool(expected)
    assert serving.served() == {HOST: certificate.pem}


async def test_second_pair_and_unrelated_certificates_stay_out_of_the_chain(serving):
    longer = issue(key=rsa.generate_private_key(65537, 2048), days=100)

    response = await rotate(serving, "site", issue().pem + OTHER.chain + longer.pem)

    assert serving.served() == {HOST: longer.pem}
    assert ["one of several pairs" in warning for warning in response.Warnings] == [True]


async def test_managers_accept_exactly_the_chains_that_nodes_serve(serving):
    sizes = {}
    for padding in range(16_400, 17_000, 25):
        filler = x509.UnrecognizedExtension(x509.ObjectIdentifier("2.999"), bytes(padding))
        pem = issue(extra_extensions=[filler]).pem
        sizes[len(pem)] = pem
    largest = sizes[max(size for size in sizes if size <= MAX_PEM_BYTES)]
    too_large = sizes[min(size for size in sizes if size > MAX_PEM_BYTES)]

    await rotate(serving, "site", largest)
    with pytest.raises(InvalidArgument, match="nodes serve at most 24576"):
        await rotate(serving, "site", too_large)

    assert [normalize(served).pem.encode() for served in serving.route().certificates] == [largest]


async def test_nodes_accept_the_largest_route_that_managers_accept(cluster):
    hosts = [f"h{number}.example.com" for number in range(2 * MAX_HOSTS_PER_LABEL)]
    await cluster.add_secret("all", make_certificate("*.example.com", start_ns=NOW_NS).pem)
    previews = {"skep.http.preview-host": ",".join(hosts[MAX_HOSTS_PER_LABEL:])}
    await cluster.services.create(
        https_spec(",".join(hosts[:MAX_HOSTS_PER_LABEL]), "all", **previews)
    )

    [served] = cluster.route().certificates

    assert set(normalize(served).names) == set(hosts)

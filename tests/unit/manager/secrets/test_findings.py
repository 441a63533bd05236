"""`skep status`, `skep doctor`, the metrics and new services warn of an expiry."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.cluster import Voter
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.findings import check_expiries, iter_secret_checks
from manager.secrets.kinds import CONFIG, SECRET
from manager.secrets.metrics import build_secret_gauges
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.state.objects.secret import Secret
from skep.api.access.principal import SYSTEM
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.client.core.diagnosis import diagnose_secrets
from tests.fakes.acme import https_cluster, https_spec
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.web_certificates import make_certificate
from tests.stateful.generated import build_spec, deploy, with_secret
from tests.unit.manager.orchestrator.core.world import replicas, spec
from tests.unit.manager.stacks.harness import CANARY, Shop

_DAY_NS = 24 * 3600 * 10**9


def _add_certificate(shop: Shop, days: float, labels: dict[str, str] | None = None) -> Secret:
    pem = make_certificate("a.test", start_ns=shop.clock.now_ns(), days=days).pem
    return deploy(shop, SecretSpec(Name="tls", Data=pem, Labels=labels or {}))


def _use(shop: Shop, secret: Secret, service: ServiceSpec | None = None) -> list[str] | None:
    web = replace(service or spec(replicas(2)), Name="shop_web")
    return shop.call(create_service(shop.env, with_secret(web, secret))).Warnings


def _summarize(shop: Shop, later_days: float) -> list[str]:
    findings = check_expiries(shop.view, shop.clock.now_ns() + int(later_days * _DAY_NS))
    return [f"{finding.Level} {finding.Reason} {finding.Name}" for finding in findings]


@pytest.mark.parametrize(("days", "quiet_days"), [(365, 351), (90, 76), (8, 6), (1, 0.75)])
def test_warnings_start_two_weeks_or_a_quarter_of_the_life_ahead(shop, days, quiet_days) -> None:
    _use(shop, _add_certificate(shop, days))

    assert _summarize(shop, quiet_days - 0.01) == []
    assert _summarize(shop, quiet_days + 0.01) == ["warning expiring tls"]
    assert _summarize(shop, days + 0.01) == ["error expired tls"]


@pytest.mark.parametrize(
    ("label", "expected"),
    [("10d", ["warning expired tls"]), ("900d", ["warning expiring tls"]), ("never", [])],
)
def test_earlier_of_label_and_certificate_counts_unless_the_label_is_never(shop, label, expected):
    _add_certificate(shop, 90, {"skep.expires": label})

    assert _summarize(shop, 89) == expected


def test_older_version_is_reported_only_while_a_service_uses_it(shop: Shop) -> None:
    _use(shop, _add_certificate(shop, 1), replace(spec(replicas(2)), Labels=CANARY))
    shop.wait(10)
    shop.call(rotate_secret_or_config(shop.env, SECRET, "tls", b"no certificate", SYSTEM))
    shop.wait(10)

    [finding] = check_expiries(shop.view, shop.clock.now_ns() + 2 * _DAY_NS)
    assert finding.Message.startswith("a certificate in an older version expired at ")
    assert finding.Command == "skep secret usage tls"

    shop.control("web", RolloutCommand.PROMOTE)
    shop.wait(60)
    assert _summarize(shop, 2) == []


def test_renewal_before_the_expiry_spares_the_warning_until_it_is_late(shop: Shop) -> None:
    deploy(shop, replace(build_spec("key", renew="30d"), Labels={"skep.expires": "32d"}))

    assert (_summarize(shop, 29), _summarize(shop, 31)) == ([], ["warning expiring key"])


def test_new_service_gets_an_expired_secret_with_a_warning(shop: Shop) -> None:
    secret = deploy(shop, SecretSpec(Name="key", Data=b"x", Labels={"skep.expires": "2001-01-01"}))

    assert _use(shop, secret) == ["secret key expired at 2001-01-01T00:00:00Z"]


def test_doctor_names_an_expired_config(shop: Shop) -> None:
    config = ConfigSpec(Name="licence", Data=b"x", Labels={"skep.expires": "2001-01-01"})
    shop.call(create_object(shop.env, CONFIG, config))
    voters = [Voter("m1", is_reachable=True)]
    observed = Observations(has_leader=True, voters=voters, secret_checks=iter_secret_checks)

    assert diagnose_secrets(build_overview(shop.view, observed, shop.clock.now_ns())) == [
        "config licence: the current version expired at 2001-01-01T00:00:00Z: "
        "run `skep config rotate licence FILE`"
    ]


def test_gauges_have_one_sample_for_each_name(shop: Shop) -> None:
    deploy(shop, replace(build_spec("key", renew="30d"), Labels={"skep.expires": "20d"}))
    shop.call(rotate_secret_or_config(shop.env, SECRET, "key", None, SYSTEM))
    since_ns = shop.view.secrets.find(name="key").meta.created_ns

    gauges = build_secret_gauges(shop.view, since_ns + 16 * _DAY_NS)

    assert {gauge.name: gauge.values for gauge in gauges if gauge.values} == {
        f"skep_secret_{name}": [(("secret", "key"), value)]
        for name, value in {
            "rotation_timestamp_seconds": since_ns / 1e9,
            "renewal_timestamp_seconds": (since_ns + 30 * _DAY_NS) / 1e9,
            "expiry_timestamp_seconds": (since_ns + 20 * _DAY_NS) / 1e9,
            "expiring": 1,
        }.items()
    }


async def test_certificate_of_the_gateway_is_left_to_its_own_warning() -> None:
    async with https_cluster() as cluster:
        for name in ("served", "other"):
            await cluster.add_secret(name, make_certificate("a.test", start_ns=NOW_NS).pem)
        await cluster.services.create(https_spec("a.test", "served"))

        findings = check_expiries(cluster.env.store.view(), NOW_NS + 89 * _DAY_NS)

        assert [finding.Name for finding in findings] == ["other"]

"""The leader renews generated secrets: once for each due time, and never onto a failed rotation."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.generate.core.renewals import check_renewals, compute_renewal_ns
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.state.objects.secret import Secret
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.contents import Cause
from skep.api.types.services import ServiceSpec, UpdateConfig
from tests.stateful.generated import build_spec, deploy, with_secret
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import job, replicas, spec
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop


def _get_current(shop: Shop) -> Secret:
    return shop.view.secrets.find(name="key")


def _get_number(shop: Shop) -> int:
    return _get_current(shop).records[-1].number


def _run_user(shop: Shop, service: ServiceSpec) -> None:
    secret = deploy(shop, build_spec("key", renew="100s"))
    shop.call(create_service(shop.env, with_secret(replace(service, Name="shop_web"), secret)))
    shop.wait(20)


def _list_findings(shop: Shop) -> list[tuple[str, str]]:
    findings = check_renewals(shop.view, shop.clock.now_ns())
    return [(finding.Reason, finding.Message.partition("Z ")[2]) for finding in findings]


def test_renewal_gives_the_tasks_a_new_value(shop: Shop) -> None:
    _run_user(shop, spec(replicas(2)))
    first = _get_current(shop)

    shop.wait(79)
    assert _get_current(shop) == first
    shop.wait(40)

    second = _get_current(shop)
    assert (second.records[-1].number, second.records[-1].cause) == (2, Cause.GENERATED)
    assert second.spec.Data != first.spec.Data
    tasks = live_tasks(shop.view, shop.get("web"))
    assert [task.spec.ContainerSpec.Secrets[0].SecretID for task in tasks] == [second.id] * 2


@pytest.mark.parametrize("renew", ["1m", "* * * * *"])
def test_renewals_that_no_leader_could_make_happen_once(shop: Shop, renew: str) -> None:
    deploy(shop, build_spec("key", renew=renew))

    shop.replace_leader(3600, from_snapshot=True)
    shop.wait(4)

    assert _get_number(shop) == 2


@pytest.mark.parametrize("offset_s", [-0.01, -0.001, 0, 0.001, 0.003])
def test_change_of_the_leader_neither_repeats_nor_loses_a_renewal(shop, offset_s) -> None:
    deploy(shop, build_spec("key", renew="1m"))

    shop.wait(60 + offset_s)
    shop.replace_leader(1, from_snapshot=False)
    shop.wait(30)

    assert _get_number(shop) == 2


def test_manual_rotation_restarts_the_interval(shop: Shop) -> None:
    deploy(shop, build_spec("key", renew="1m"))
    shop.wait(50)

    shop.call(rotate_secret_or_config(shop.env, SECRET, "key", None, SYSTEM))

    shop.wait(59)
    assert _get_number(shop) == 2
    shop.wait(2)
    assert _get_number(shop) == 3


def test_removed_schedule_or_secret_ends_the_renewals(shop: Shop) -> None:
    deploy(shop, build_spec("key", renew="1m"))
    deploy(shop, build_spec("other", renew="1m"))

    kept = deploy(shop, build_spec("key"))
    shop.call(remove_object(shop.env, SECRET, "other"))
    shop.wait(200)

    assert [*shop.view.secrets] == [kept]


@pytest.mark.parametrize(
    ("level", "failure_action", "obstacle"),
    [
        ("0.6.0", "rollback", "uses an older version"),
        ("0.6.0", "pause", "uses an older version"),
        ("0.5.0", "pause", "has not completed the last rotation"),
    ],
)
def test_renewal_waits_after_a_failed_rotation_and_says_so(shop, level, failure_action, obstacle):
    shop.set_level(CompatibilityLevel(level))
    update = UpdateConfig(Parallelism=1, FailureAction=failure_action, Monitor=5 * 10**9)
    _run_user(shop, spec(replicas(1), "app", update=update))
    shop.crashing_images.add("app")
    shop.wait(82)
    shop.crashing_images.clear()

    with capture_logs() as logs:
        shop.wait(400)

    assert _get_number(shop) == 2
    assert _list_findings(shop) == [("renewal-waits", f"waits: service shop_web {obstacle}")]
    assert [entry["event"] for entry in logs].count("secret.not_renewed") == 1

    shop.call(rotate_secret_or_config(shop.env, SECRET, "key", None, SYSTEM))
    shop.wait(130)
    assert (_get_number(shop), _list_findings(shop)) == (4, [])


def test_renewal_waits_for_the_canary_of_the_last_one(shop: Shop) -> None:
    _run_user(shop, replace(spec(replicas(2)), Labels=CANARY))

    shop.wait(400)
    assert _get_number(shop) == 2

    shop.control("web", RolloutCommand.PROMOTE)
    shop.wait(60)
    assert _get_number(shop) == 3


def test_renewal_does_not_resume_a_paused_update_of_the_image(shop: Shop) -> None:
    _run_user(shop, spec(replicas(3), "v1", update=UpdateConfig(Parallelism=1, Delay=10 * 10**9)))
    shop.update("web", with_container(shop.get("web").spec, Image=BROKEN))

    shop.wait(200)

    assert shop.images["web"].count("v1") == 2
    assert _list_findings(shop) == [
        ("renewal-waits", "waits: the update of service shop_web is paused")
    ]


def test_secrets_that_are_due_together_replace_each_task_once(shop: Shop) -> None:
    web = replace(spec(replicas(2)), Name="shop_web")
    for name in ("key", "other"):
        web = with_secret(web, deploy(shop, build_spec(name, renew="@hourly")))
    shop.call(create_service(shop.env, web))

    shop.wait((compute_renewal_ns(_get_current(shop)) - shop.clock.now_ns()) / 1e9 + 60)

    tasks = live_tasks(shop.view, shop.get("web"))
    assert [content_values(shop.view, task.spec) for task in tasks] == [{"key": 2, "other": 2}] * 2
    assert len(shop.view.tasks) == 4


def test_running_job_delays_no_renewal(shop: Shop) -> None:
    _run_user(shop, spec(job(1, 1)))

    shop.wait(290)

    assert _get_number(shop) == 4


def test_renewal_that_is_not_committed_becomes_an_error(shop: Shop) -> None:
    deploy(shop, build_spec("key", renew="1m"))

    findings = check_renewals(shop.view, shop.clock.now_ns() + 121 * 10**9)

    assert [(f.Level, f.Reason) for f in findings] == [("error", "renewal-overdue")]

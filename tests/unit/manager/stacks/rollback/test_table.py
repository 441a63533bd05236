"""For each cause, a rollback keeps exactly what its row of the table says."""

from contextlib import closing

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.stacks.rollback.table import KeptCredentials, RollbackCause, get_rollback_policy
from manager.stacks.rules import read_rules
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.services import UpdateConfig
from tests.stateful.specs import content_values
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

GUARD = {"skep.http.port": "80", "skep.http.allowed-addresses": "10.0.0.0/8"}
LABELS_BY_CAUSE = {
    RollbackCause.UNFINISHED_DEPLOY: CANARY,
    RollbackCause.WATCH_PERIOD: {"skep.auto-rollback": "10m"},
    RollbackCause.COMMAND: {},
}


def release(number, labels):
    web = service("web", f"v{number}", labels=labels, secrets=("shop_key",))
    return stack(web, service("api", f"v{number}"), key=b"%d" % number)


def change(shop, name, count=None, labels=None):
    spec = shop.get(name).spec
    mode = replicas(count) if count else spec.Mode
    shop.update(name, replace(spec, Mode=mode, Labels=spec.Labels | (labels or {})))
    shop.wait(20)


def undo(shop, cause, crashing):
    if cause is RollbackCause.COMMAND or (not crashing and cause is not RollbackCause.WATCH_PERIOD):
        return shop.roll_back(1 if cause is RollbackCause.COMMAND else 0)
    name = crashing or "api"
    for _ in range(2):
        if shop.get(name).spec.TaskTemplate.ContainerSpec.Image == "v2":
            shop.crash(name, shop.get(name).spec.TaskTemplate)
            shop.wait(25)
    return shop.settle()


@pytest.mark.slow_cases
@pytest.mark.parametrize("cause", RollbackCause)
@settings(max_examples=8)
@example(defaults=StackDefaults.V0_6, scaled="web", count=5, label=True, guard=True, crashing="web")
@example(
    defaults=StackDefaults.V0_6, scaled="api", count=5, label=True, guard=False, crashing="api"
)
@given(
    defaults=st.sampled_from([StackDefaults.V0_5, StackDefaults.V0_6]),
    scaled=st.sampled_from(["web", "api"]),
    count=st.integers(1, 5),
    label=st.booleans(),
    guard=st.booleans(),
    crashing=st.sampled_from(["", "web", "api"]),
)
def test_rollback_keeps_what_its_row_says(cause, defaults, scaled, count, label, guard, crashing):
    with closing(Shop()) as shop:
        for number in (1, 2):
            shop.deploy(release(number, LABELS_BY_CAUSE[cause]), Defaults=defaults)
        change(shop, scaled, count)
        change(shop, "api", labels=({"team": "a"} if label else {}) | (GUARD if guard else {}))

        state = undo(shop, cause, crashing)

        policy = get_rollback_policy(cause, read_rules(shop.view, "shop"))
        web, api = shop.get("web").spec, shop.get("api").spec
        assert state is (
            DeployState.DEPLOYED if cause is RollbackCause.COMMAND else DeployState.ROLLED_BACK
        )
        assert {image for images in shop.images.values() for image in images} == {"v1"}
        assert len(shop.images[scaled]) == (count if policy.keeps_counts else 2)
        assert ("team" in api.Labels) == (label and policy.keeps_labels)
        assert (GUARD.items() <= api.Labels.items()) == (guard and policy.keeps_guards)
        key = 1 if policy.credentials is KeptCredentials.PROVEN else 2
        assert content_values(shop.view, web.TaskTemplate) == {"shop_key": key}


def test_no_automatic_rollback_of_a_new_stack_undoes_scaling(shop):
    rules = read_rules(shop.view, "shop")
    causes = {*RollbackCause} - {RollbackCause.COMMAND}

    assert all(get_rollback_policy(cause, rules).keeps_counts for cause in causes)


@pytest.mark.parametrize(("released", "scaled", "count"), [(1, 0, 3), (5, 0, 3), (1, 4, 4)])
@pytest.mark.parametrize("is_superseded", [False, True])
def test_failed_deploy_takes_back_its_own_count(shop, released, scaled, count, is_superseded):
    shop.deploy(stack(service("web", labels=CANARY), service("api", "v1", replicas(3))))
    web, api = service("web", "v2", labels=CANARY), service("api", "v2", replicas(released))
    shop.deploy(stack(web, api))
    change(shop, "api", scaled)

    if is_superseded:  # by a deploy that fails before it writes the service
        api = service("api", "v3", replicas(3), labels={"skep.depends_on": "migrate:complete"})
        state = shop.deploy(stack(web, api, service("migrate", BROKEN, job(1))), Replace=True)
    else:
        state = shop.roll_back()

    # The superseded deploy's count is no longer known, and may be an operator's.
    count = max(count, released) if is_superseded else count
    assert (state, shop.images["api"]) == (DeployState.ROLLED_BACK, ["v1"] * count)


def test_rollback_does_not_wait_for_the_canary_of_a_rotation(shop):
    first = release(1, CANARY)
    shop.deploy(first)
    shop.deploy(replace(first, Services=[first.Services[0], service("api", "v2")]))
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"2", SYSTEM))
    shop.wait(30)

    assert shop.roll_back(1, RestoreSecrets=False) is DeployState.DEPLOYED
    assert shop.images["api"] == ["v1", "v1"]


def test_rollback_after_a_failed_deploy_does_not_deny_its_own_revision(shop):
    shop.deploy(release(1, {}))
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"2", SYSTEM))
    shop.wait(60)
    shop.crashing_images.add("v2")
    assert shop.deploy(release(2, {})) is DeployState.ROLLED_BACK

    response = shop.start_rollback()

    assert (response.IsUnchanged, response.Warnings) == (False, [])


@pytest.mark.parametrize("is_deploy", [False, True])
def test_service_that_rolls_itself_back_keeps_later_scaling(shop, is_deploy):
    config = UpdateConfig(FailureAction="rollback", Parallelism=1, Monitor=30 * 10**9)
    first, second = (replace(service("web", v), UpdateConfig=config) for v in ("v1", "v2"))
    shop.deploy(stack(first))
    shop.plan_crashes("v2", 15)
    if is_deploy:
        shop.start(stack(second))
    else:
        shop.update("web", second)
    shop.wait(6)

    change(shop, "web", 5)
    shop.wait(200)

    assert shop.images == {"web": ["v1"] * 5}

"""A deploy ends whole: deployed, or rolled back."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.nodes.operations import update_node
from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object
from manager.secrets.retention_loop import REMOVAL_GRACE_S
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.stacks.core.refusals import StackRefused
from manager.stacks.machine import to_stack_event
from manager.stacks.status import inspect_stack, list_history, list_stacks
from manager.state.core.tables import STACK_REVISIONS
from manager.state.core.watch import WatchFilter
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import UsedByServices
from skep.api.errors import NotFound
from skep.api.types.deploys.stacks import DeployState, ServiceState
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy
from tests.stateful.cluster import NODES
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, GLOBAL_JOB, job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack
from tests.unit.manager.stacks.releases import build_tested_release

S = DeployState
KEY = ("shop_key",)
V1, V2 = ["v1", "v1"], ["v2", "v2"]


def test_deploy_ends_once_all_tasks_run(shop: Shop) -> None:
    assert shop.deploy(stack(service("web"), service("agent", mode=GLOBAL))) is S.DEPLOYED
    assert shop.images == {"agent": ["v1"] * 3, "web": V1}


def test_deploy_does_not_wait_for_ever_for_jobs_schedules_and_idle_services(shop: Shop) -> None:
    spec = stack(
        service("web", labels={"skep.depends_on": "migrate:complete"}),
        service("migrate", mode=job(1, 2)),
        service("sweep", mode=GLOBAL_JOB),
        service("nightly", mode=job(1), labels={"skep.schedule": "0 3 * * *"}),
        service("idle", mode=replicas(0)),
    )

    assert shop.deploy(spec) is S.DEPLOYED
    assert shop.images["web"] == V1


def test_unchanged_file_makes_no_revision_and_runs_no_job(shop: Shop) -> None:
    spec = stack(service("web", secrets=KEY, networks=("a",)), service("m", mode=job(1)), key=b"1")
    shop.deploy(spec)
    version = shop.view.version

    response = shop.start(spec)

    assert (response.Revision, response.IsUnchanged) == (1, True)
    assert shop.view.version == version


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "broken",
    [
        service("api", BROKEN),
        service("api", BROKEN, update=UpdateConfig(Parallelism=1, FailureAction="rollback")),
        service("api", BROKEN, update=UpdateConfig(Parallelism=0, FailureAction="continue")),
        service("api", BROKEN, update=UpdateConfig(Parallelism=1, Order="start-first")),
        service("api", BROKEN, labels=CANARY),
        service("new", BROKEN),
        service("new", BROKEN, GLOBAL),
        service("new", BROKEN, job(1)),
        service("new", BROKEN, restart=RestartPolicy(Condition="none")),
    ],
)
def test_failure_of_one_service_rolls_the_whole_stack_back(shop: Shop, broken: object) -> None:
    shop.deploy(stack(service("web", secrets=KEY), service("api"), key=b"1"))
    before = [s.spec for s in shop.services]
    web = service("web", "v2", replicas(3), secrets=KEY, networks=("front",))

    state = shop.deploy(stack(web, broken, service("cache"), key=b"2"), Prune=True)

    assert state is S.ROLLED_BACK
    assert shop.revision.Reason.startswith(f"service {broken.Name}: ")
    assert shop.revision.Errors[0].startswith(f"{broken.Name}.")
    assert [s.spec for s in shop.services] == before
    assert shop.images == {"api": V1, "web": V1}
    assert shop.secrets == {b"1": True}
    assert [network.spec.Name for network in shop.view.networks] == ["ingress"]


@pytest.mark.slow
def test_failed_first_deploy_leaves_only_its_result_and_that_expires(shop: Shop) -> None:
    state = shop.deploy(stack(service("web", BROKEN, secrets=KEY, networks=("a",)), key=b"1"))

    assert (state, len(shop.revision.Errors)) == (S.ROLLED_BACK, 1)
    assert (shop.services, shop.secrets, list_stacks(shop.env)) == ([], {}, [])
    assert len(shop.view.networks) == 1
    shop.wait(3601)
    assert [*shop.view.stack_revisions] == []


def test_service_may_crash_while_another_one_starts(shop: Shop) -> None:
    shop.start(stack(service("web", BROKEN), service("slow", mode=job(1, 12))))
    shop.wait(30)
    shop.crashing_images.clear()

    assert shop.settle() is S.DEPLOYED


def test_task_that_loses_its_last_node_rolls_the_stack_back(shop: Shop) -> None:
    shop.deploy(stack(service("web", mode=replicas(0))))
    shop.start(
        stack(service("web", labels={"skep.depends_on": "m:complete"}), service("m", mode=job(1)))
    )
    for node_id in NODES:
        shop.call(
            shop.leader.change_node(
                node_id, lambda n: replace(n, spec=replace(n.spec, Availability="drain"))
            )
        )

    assert shop.settle() is S.ROLLED_BACK
    assert "no suitable node" in shop.revision.Reason


def test_start_first_task_that_finds_no_node_rolls_the_stack_back(shop: Shop) -> None:
    update = UpdateConfig(Parallelism=1, Order="start-first")
    shop.deploy(stack(service("web", update=update)))
    shop.start(stack(service("web", "v2", update=update)))
    shop.wait(0.1)
    for node_id in NODES:
        node = shop.view.nodes.require(node_id)
        paused = replace(node.spec, Availability="pause")
        shop.call(update_node(shop.env, node_id, node.meta.version_index, paused))

    shop.wait(40)

    assert shop.revision.Reason.startswith("service shop_web: no suitable node")


def test_deadline_rolls_back_a_deploy_without_progress(shop: Shop) -> None:
    nightly = service("nightly", mode=job(1), labels={"skep.schedule": "0 3 * * *"})
    web = service("web", labels={"skep.depends_on": "nightly:complete"})

    assert shop.deploy(stack(nightly, web), Deadline=20 * 10**9) is S.ROLLED_BACK
    assert shop.revision.Reason == (
        "no progress for 20 s: service shop_web: waits for nightly to be complete"
    )


def test_slow_update_that_makes_progress_outlasts_the_deadline(shop: Shop) -> None:
    slow = UpdateConfig(Parallelism=1, Delay=30 * 10**9)
    shop.deploy(stack(service("web", "v1", replicas(4), update=slow)))

    changed = stack(service("web", "v2", replicas(4), update=slow))

    assert shop.deploy(changed, Deadline=10 * 10**9) is S.DEPLOYED


def test_rollback_that_fails_too_is_reported(shop: Shop) -> None:
    shop.deploy(stack(service("web")))
    shop.crashing_images.add("v1")

    assert shop.deploy(stack(service("web", BROKEN))) is S.ROLLBACK_FAILED
    assert "then the rollback failed" in shop.revision.Reason
    shop.crashing_images.remove("v1")
    assert shop.deploy(stack(service("web"))) is S.DEPLOYED
    assert shop.images == {"web": V1}


def test_rollback_does_not_repeat_a_completed_job(shop: Shop) -> None:
    waits = {"skep.depends_on": "m:complete"}
    shop.deploy(stack(service("m", "v1", job(1)), service("web", labels=waits)))

    state = shop.deploy(stack(service("m", "v2", job(1)), service("web", BROKEN, labels=waits)))

    assert (state, shop.get("m").job.iteration) == (S.ROLLED_BACK, 1)
    assert shop.images == {"m": [], "web": V1}


def test_rollback_does_not_run_the_old_job_after_the_new_one_has_failed(shop: Shop) -> None:
    waits = {"skep.depends_on": "m:complete"}
    shop.deploy(stack(service("m", "v1", job(1)), service("web", labels=waits)))

    state = shop.deploy(stack(service("m", BROKEN, job(1)), service("web", "v2", labels=waits)))

    assert (state, shop.images) == (S.ROLLED_BACK, {"m": [], "web": V1})
    runs = shop.view.tasks.by(service=shop.get("m").id)
    assert [t.job_iteration for t in runs if t.spec.ContainerSpec.Image == "v1"] == [0]


def test_deploy_does_not_wait_for_a_smoke_test_outside_of_its_rollout(shop: Shop) -> None:
    web = service("web", labels={**CANARY, "skep.rollout.smoke": "smoke"})
    smoke = service("smoke", BROKEN, job(1), restart=RestartPolicy(Condition="none"))

    assert shop.deploy(stack(web, smoke)) is S.DEPLOYED
    assert shop.plan(stack(web, smoke)).Changes == []


def test_smoke_test_runs_only_in_a_rollout(shop: Shop) -> None:
    assert shop.deploy(build_tested_release("v1", "smoke:1")) is S.DEPLOYED
    assert shop.deploy(build_tested_release("v2", "smoke:2"), SkipCanary=True) is S.DEPLOYED
    assert shop.plan(build_tested_release("v2", "smoke:2")).Changes == []
    assert shop.view.tasks.count(service=shop.get("smoke").id) == 0

    assert shop.deploy(build_tested_release("v3", "smoke:3")) is S.PAUSED
    assert shop.view.tasks.count(service=shop.get("smoke").id) == 1


@pytest.mark.parametrize("is_first_deploy", [True, False])
def test_smoke_test_does_not_run_in_a_phase_before_its_service(shop: Shop, is_first_deploy) -> None:
    def build_release(image):
        labels = {**CANARY, "skep.rollout.smoke": "smoke", "skep.depends_on": "migrate:complete"}
        retried = RestartPolicy(Condition="on-failure", MaxAttempts=3)
        return stack(
            service("migrate", f"migrate:{image}", job(1), restart=retried),
            service("smoke", "smoke:1", job(1)),
            service("web", image, labels=labels),
        )

    if not is_first_deploy:
        shop.deploy(stack(service("web", "v0")))

    assert shop.deploy(build_release("v1"), SkipCanary=True) is S.DEPLOYED
    assert shop.view.tasks.count(service=shop.get("smoke").id) == 0

    assert shop.deploy(build_release("v2")) is S.PAUSED
    assert shop.view.tasks.count(service=shop.get("smoke").id) == 1


def test_change_of_a_running_smoke_test_halts_the_rollout_until_it_is_resumed(shop: Shop) -> None:
    def get_web_state():
        return {s.Name: s.State for s in inspect_stack(shop.env, "shop").Services}["shop_web"]

    shop.plan_crashes("smoke:1", 1000)
    shop.deploy(build_tested_release("v1", "smoke:1"))
    shop.start(build_tested_release("v2", "smoke:1"))
    shop.wait(20)
    assert shop.images["smoke"] == ["smoke:1"]

    assert shop.deploy(build_tested_release("v2", "smoke:2"), Replace=True) is S.PAUSED
    assert get_web_state() is ServiceState.HALTED

    shop.control("web", RolloutCommand.RESUME)
    shop.wait(30)
    assert get_web_state() is ServiceState.PAUSED


def test_failed_smoke_test_is_not_retried_after_its_rollout(shop: Shop) -> None:
    shop.deploy(build_tested_release("v1", BROKEN))

    assert shop.deploy(build_tested_release("v2", BROKEN)) is S.ROLLED_BACK

    shop.wait(30)
    assert shop.view.tasks.count(service=shop.get("smoke").id) == 1


def test_prune_comes_last(shop: Shop) -> None:
    shop.deploy(stack(service("web"), service("old", secrets=KEY, networks=("a",)), key=b"1"))

    shop.start(stack(service("web", "v2")), Prune=True)
    assert shop.images["old"] == V1

    assert (shop.settle(), shop.images) == (S.DEPLOYED, {"web": V2})
    assert (len(shop.view.networks), shop.secrets) == (1, {b"1": False})
    assert (shop.roll_back(), shop.images) == (S.DEPLOYED, {"old": V1, "web": V1})
    assert shop.secrets == {b"1": True}


def test_result_names_a_pruned_network_that_another_service_still_uses(shop: Shop) -> None:
    shop.deploy(stack(service("web", networks=("a",))))
    shop.call(create_service(shop.env, replace(service("guest", networks=("a",)), Labels={})))

    assert shop.deploy(stack(service("web")), Prune=True) is S.DEPLOYED
    assert shop.revision.Reason == "not removed, because they are in use: shop_a"


@pytest.mark.slow_cases
@pytest.mark.parametrize("after_s", [0, 1.5, 3, 8])
@pytest.mark.parametrize(("image", "result"), [("v2", V2), (BROKEN, V1)])
def test_new_leader_ends_the_deploy(shop: Shop, after_s: float, image: str, result: list) -> None:
    shop.deploy(stack(service("api"), service("web")))
    shop.start(stack(service("api", image), service("web", "v2")))
    shop.wait(after_s)

    shop.replace_leader(5, from_snapshot=True)

    assert shop.settle() is (S.ROLLED_BACK if image == BROKEN else S.DEPLOYED)
    assert shop.images == {"api": result, "web": result}


class TestCanary:
    """A deploy whose canary is paused at its gate."""

    @pytest.fixture(autouse=True)
    def _pause_at_gate(self, shop: Shop) -> None:
        shop.deploy(stack(service("api"), service("web", labels=CANARY)))
        changed = stack(service("api", "v2"), service("web", "v2", labels=CANARY))
        assert shop.deploy(changed, Deadline=20 * 10**9) is S.PAUSED

    def test_no_deadline_runs_until_the_promotion(self, shop: Shop) -> None:
        shop.wait(300)
        assert shop.revision.State is S.PAUSED

        shop.control("web", RolloutCommand.PROMOTE)

        assert shop.revision.State is S.DEPLOYING
        assert (shop.settle(), shop.images) == (S.DEPLOYED, {"api": V2, "web": V2})

    def test_abort_rolls_the_whole_stack_back(self, shop: Shop) -> None:
        shop.control("web", RolloutCommand.ABORT)

        assert (shop.settle(), shop.images) == (S.ROLLED_BACK, {"api": V1, "web": V1})
        assert shop.revision.Reason == "service shop_web: rollout aborted: aborted by hand"

    def test_stack_rollback_ends_the_deploy(self, shop: Shop) -> None:
        assert (shop.roll_back(), shop.images) == (S.ROLLED_BACK, {"api": V1, "web": V1})

    def test_stack_rollback_after_the_promotion_has_no_canary(self, shop: Shop) -> None:
        shop.control("web", RolloutCommand.PROMOTE)
        shop.settle()

        assert (shop.roll_back(), shop.images) == (S.DEPLOYED, {"api": V1, "web": V1})

    def test_scaling_does_not_end_the_deploy(self, shop: Shop) -> None:
        shop.update("api", replace(shop.get("api").spec, Mode=replicas(1)))

        assert shop.settle() is S.PAUSED

    def test_another_update_supersedes_the_deploy(self, shop: Shop) -> None:
        shop.update("api", with_container(shop.get("api").spec, Image="fix"))

        assert shop.settle() is S.SUPERSEDED
        shop.wait(30)
        assert shop.images["api"] == ["fix", "fix"]

    def test_service_that_leaves_the_stack_supersedes_the_deploy(self, shop: Shop) -> None:
        shop.update("api", replace(shop.get("api").spec, Labels={}))

        assert shop.settle() is S.SUPERSEDED

    def test_removed_stack_leaves_no_record(self, shop: Shop) -> None:
        for name in ("shop_api", "shop_web"):
            shop.call(remove_service(shop.env, name))
            shop.wait(1)

        assert ([*shop.view.stack_revisions], shop.services) == ([], [])


def test_halted_canary_waits_for_a_user(shop: Shop) -> None:
    labels = {**CANARY, "skep.rollout.on-fail": "pause"}
    shop.deploy(stack(service("web", labels=labels)))
    shop.start(stack(service("web", BROKEN, labels=labels)))
    shop.wait(10)

    status = inspect_stack(shop.env, "shop")

    assert (status.Revision.State, status.Services[0].State) == (S.PAUSED, ServiceState.HALTED)


def test_canary_without_replicas_does_not_pause(shop: Shop) -> None:
    shop.deploy(stack(service("web", "v1", replicas(0), labels=CANARY)))

    assert shop.deploy(stack(service("web", "v2", replicas(0), labels=CANARY))) is S.DEPLOYED


def test_rotation_during_a_deploy_outlasts_its_rollback(shop: Shop) -> None:
    shop.call(create_object(shop.env, SECRET, SecretSpec(Name="token", Data=b"1")))
    shop.deploy(stack(service("web", secrets=("token",))))
    shop.start(stack(service("web", "v2", secrets=("token",)), service("new", BROKEN)))
    shop.wait(1)

    shop.call(rotate_secret_or_config(shop.env, SECRET, "token", b"2", SYSTEM))

    assert (shop.settle(), shop.images) == (S.ROLLED_BACK, {"web": V1})
    tasks = live_tasks(shop.view, shop.get("web"))
    assert [content_values(shop.view, task.spec) for task in tasks] == [{"token": 2}] * 2


def test_autoscaled_count_outlasts_plans_deploys_and_rollbacks(shop: Shop) -> None:
    labels = {"skep.autoscale.max": "9", "skep.autoscale.cpu": "1", "skep.autoscale.paused": "true"}
    shop.deploy(stack(service("web", labels=labels)))
    shop.update("web", replace(shop.get("web").spec, Mode=replicas(4)))

    assert shop.plan(stack(service("web", labels=labels))).Changes == []
    shop.deploy(stack(service("web", "v2", labels=labels)))
    shop.deploy(stack(service("web", BROKEN, labels=labels)))
    shop.roll_back(1)

    assert shop.images == {"web": ["v1"] * 4}


def test_registry_credentials_stay_until_replaced_and_return_with_a_rollback(shop: Shop) -> None:
    shop.deploy(stack(service("web")), RegistryAuth={"shop_web": "first"})
    shop.deploy(stack(service("web", "v2")))
    assert shop.get("web").registry_auth == "first"

    shop.deploy(stack(service("web", BROKEN)), RegistryAuth={"shop_web": "second"})

    assert shop.get("web").registry_auth == "first"


def test_history_is_bounded_and_keeps_the_secrets_of_its_revisions(shop: Shop) -> None:
    for number in range(1, 13):
        shop.deploy(stack(service("web", mode=replicas(0), secrets=KEY), key=b"%d" % number))
    shop.wait(REMOVAL_GRACE_S)

    assert [entry.Number for entry in list_history(shop.env, "shop")] == [*range(12, 2, -1)]
    assert sorted(map(int, shop.secrets)) == [*range(3, 13)]
    oldest = next(secret for secret in shop.view.secrets if secret.spec.Data == b"3")
    with pytest.raises(UsedByServices, match="revision 3 of stack shop"):
        shop.call(remove_object(shop.env, SECRET, oldest.id))
    with pytest.raises(NotFound):
        shop.roll_back(2)
    assert shop.roll_back(3, RestoreSecrets=True) is S.DEPLOYED
    assert shop.view.secrets.find(name="shop_key").id == oldest.id


def test_deploy_leaves_older_versions_to_their_policy(shop: Shop) -> None:
    web = service("web", mode=replicas(0), secrets=KEY)
    shop.deploy(stack(web, key=b"1"))
    for number in range(2, 14):
        labels = {
            **shop.view.secrets.find(name="shop_key").spec.Labels,
            "skep.keep-versions": "all",
        }
        shop.call(
            rotate_secret_or_config(shop.env, SECRET, "shop_key", b"%d" % number, SYSTEM, labels)
        )
    release = stack(web, key=b"14")

    shop.deploy(replace(release, Secrets=[replace(release.Secrets[0], Labels=labels)]))

    assert sorted(map(int, shop.secrets)) == [*range(1, 15)]
    assert shop.view.secrets.find(name="shop_key").records[-1].cause == "stack deploy"


def test_rollback_returns_to_the_stack_that_docker_deployed(shop: Shop) -> None:
    shop.call(create_service(shop.env, service("web")))
    shop.deploy(stack(service("web", "v2"), service("new")))

    assert (shop.roll_back(), shop.images) == (S.DEPLOYED, {"web": V1})
    assert [entry.Summary for entry in list_history(shop.env, "shop")] == [
        "rollback to revision 1",
        "created shop_new; updated shop_web",
        "changed by other commands",
    ]


def test_rollback_whose_tasks_would_find_no_node_is_refused(shop: Shop) -> None:
    """It would replace the tasks of other services, fail, and replace them again."""
    pinned = service("db", Placement=Placement(Constraints=[f"node.id=={NODES[0]}"]))
    shop.deploy(stack(service("web"), pinned))
    shop.deploy(stack(service("web", "v2"), service("db", "v2")))
    node = shop.view.nodes.get(NODES[0])
    drained = replace(node.spec, Availability="drain")
    shop.call(update_node(shop.env, node.id, node.meta.version_index, drained))
    shop.wait(60)

    with pytest.raises(StackRefused, match="shop_db: 2 tasks would find no node"):
        shop.roll_back()

    assert (shop.revision.Number, shop.images) == (2, {"web": V2, "db": V2})


def test_rollback_after_a_failed_deploy_goes_no_further_back(shop: Shop) -> None:
    for image in ("v1", "v2", BROKEN):
        shop.deploy(stack(service("web", image)))

    assert (shop.roll_back(), shop.images) == (S.DEPLOYED, {"web": V2})


def test_each_state_of_a_deploy_is_an_event(shop: Shop) -> None:
    with shop.leader.store.watch(WatchFilter(STACK_REVISIONS)) as changes:
        shop.deploy(stack(service("web")))
        shop.deploy(stack(service("web", BROKEN)))
        events = [to_stack_event(event) for batch in iter(changes.poll, []) for event in batch]

    assert [(event.Action, event.Attributes["revision"]) for event in events if event] == [
        ("deploying", "1"),
        ("deployed", "1"),
        ("deploying", "2"),
        ("rolling_back", "2"),
        ("rolled_back", "2"),
    ]

"""A deploy pulls its images, runs the jobs that others wait for, and only then changes the rest."""

from __future__ import annotations

from contextlib import closing
from typing import Any

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, remove_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.stacks.status import inspect_stack, list_stacks
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import (
    DeployPhase,
    DeployState,
    ServiceState,
    StackDefaults,
    StackSpec,
)
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import Placement, RestartPolicy, TaskState
from tests.stateful.cluster import NODES
from tests.stateful.invariants import image_of, live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack
from tests.unit.manager.stacks.releases import ONE, app, needs

S, P = DeployState, DeployPhase
V1, V2 = ["v1", "v1"], ["v2", "v2"]


def with_services(spec: StackSpec, *services: Any) -> StackSpec:
    others = [s for s in spec.Services if s.Name not in {new.Name for new in services}]
    return replace(spec, Services=[*others, *services])


def list_phases(shop: Shop, spec: StackSpec) -> list[tuple[str, str]]:
    return [
        (phase.Phase, " ".join(name.removeprefix("shop_") for name in phase.Services))
        for phase in shop.plan(spec).Phases
    ]


def list_runs(shop: Shop, name: str = "migrate") -> list[str]:
    """Return the image of each task of a job that has run, oldest first."""
    tasks = [task for task in shop.view.tasks.by(service=shop.get(name).id) if task.running_ns]
    return [image_of(task.spec) for task in sorted(tasks, key=lambda task: task.running_ns)]


def read_state(shop: Shop, *names: str) -> list[Any]:
    """Return the specs and the live tasks of services."""
    services = [shop.get(name) for name in names]
    return [(s.spec, s.spec_version, [t.id for t in live_tasks(shop.view, s)]) for s in services]


def start_until(shop: Shop, spec: StackSpec, phase: DeployPhase) -> None:
    shop.start(spec)
    for _ in range(600):
        shop.wait(0.1)
        if shop.revision.Phase is phase:
            return
    raise AssertionError(shop.revision)


def list_pull_tasks(shop: Shop) -> list[Any]:
    return [task for task in shop.view.tasks if task.pull_for]


class TestPlan:
    """The phases that a plan shows, and its checks of them."""

    def test_first_deploy_without_jobs_has_one_phase(self, shop: Shop) -> None:
        assert list_phases(shop, stack(service("web"))) == [(P.SERVICES, "web")]

    def test_first_deploy_creates_the_database_before_its_job(self, shop: Shop) -> None:
        assert list_phases(shop, app("v1")) == [
            (P.IMAGES, "db migrate web worker"),
            (P.DEPENDENCIES, "db"),
            (P.JOBS, "migrate"),
            (P.SERVICES, "web worker"),
        ]

    def test_service_that_starts_early_is_in_the_first_phase(self, shop: Shop) -> None:
        spec = with_services(app("v1"), service("cache"))

        assert list_phases(shop, spec)[1:] == [
            (P.DEPENDENCIES, "cache db"),
            (P.JOBS, "migrate"),
            (P.SERVICES, "web worker"),
        ]

    def test_later_deploy_names_its_images_and_jobs_and_changes_nothing(self, shop: Shop) -> None:
        shop.deploy(app("v1"))
        version = shop.view.version

        phases = shop.plan(app("v2")).Phases

        assert [(p.Phase, p.Images, p.Jobs) for p in phases] == [
            (P.IMAGES, ["v2"], []),
            (P.JOBS, [], ["shop_migrate"]),
            (P.SERVICES, [], []),
        ]
        assert shop.view.version == version

    def test_chain_of_jobs_with_a_service_between_them(self, shop: Shop) -> None:
        spec = stack(
            service("a", mode=job(1)),
            service("b", mode=job(1), labels=needs("a:complete")),
            service("api", labels=needs("b:complete")),
            service("seed", mode=job(1), labels=needs("api")),
            service("web", labels=needs("seed:complete")),
        )

        assert list_phases(shop, spec)[1:] == [
            (P.JOBS, "a"),
            (P.JOBS, "b"),
            (P.DEPENDENCIES, "api"),
            (P.JOBS, "seed"),
            (P.SERVICES, "web"),
        ]
        assert shop.deploy(spec) is S.DEPLOYED
        changed = replace(spec, Services=[with_container(s, Image="v2") for s in spec.Services])
        assert shop.deploy(changed) is S.DEPLOYED
        assert [list_runs(shop, name) for name in ("a", "b", "seed")] == [["v1", "v2"]] * 3

    def test_fault_of_a_late_service_refuses_the_whole_deploy(self, shop: Shop) -> None:
        shop.deploy(app("v1"))

        plan = shop.plan(with_services(app("v2"), service("worker", "v2", secrets=("gone",))))

        assert plan.Errors == ["service shop_worker: secret not found: gone"]

    def test_host_name_that_only_a_later_phase_frees_is_refused_up_front(self, shop: Shop) -> None:
        host = {"skep.http.host": "shop.test", "skep.http.port": "80"}
        shop.deploy(with_services(app("v1"), service("worker", labels=host)))

        plan = shop.plan(with_services(app("v2"), service("db", "db1", ONE, labels=host)))

        assert [error.endswith("use two deploys)") for error in plan.Errors] == [True]


class TestJobs:
    """Later deploys of the usual stack."""

    @pytest.fixture(autouse=True)
    def _deploy_first_release(self, shop: Shop) -> None:
        assert shop.deploy(app("v1")) is S.DEPLOYED

    def test_old_release_serves_while_the_job_runs_with_the_new_secret(self, shop: Shop) -> None:
        before = read_state(shop, "db", "web", "worker")

        start_until(shop, app("v2", key=b"2"), P.JOBS)
        shop.wait(2)

        (task,) = [t for t in shop.view.tasks if image_of(t.spec) == "v2"]
        assert (task.status.State, task.service_name) == (TaskState.RUNNING, "shop_migrate")
        assert content_values(shop.view, task.spec) == {"shop_key": 2}
        assert read_state(shop, "db", "web", "worker") == before
        web = next(s for s in inspect_stack(shop.env, "shop").Services if s.Name == "shop_web")
        assert (web.State, web.Message) == (ServiceState.WAITING, "waits for the phase services")
        assert (shop.settle(), shop.images["web"]) == (S.DEPLOYED, V2)
        assert shop.plan(app("v2", key=b"2")).Changes == []

    def test_failed_job_runs_once_and_changes_nothing_else(self, shop: Shop) -> None:
        before = read_state(shop, "db", "web", "worker")
        release = with_services(app("v2", migration=BROKEN, key=b"2"), service("cache"))

        assert (shop.deploy(release), shop.revision.Phase) == (S.ROLLED_BACK, P.JOBS)

        shop.wait(60)
        assert read_state(shop, "db", "web", "worker") == before
        assert (shop.secrets, shop.get("cache")) == ({b"1": True}, None)
        assert list_runs(shop) == ["v1", BROKEN]

    def test_next_deploy_runs_a_failed_job_again_but_the_old_file_does_not(
        self, shop: Shop
    ) -> None:
        shop.deploy(app("v2", migration=BROKEN))

        assert shop.start(app("v1")).Changes == []
        assert shop.settle() is S.DEPLOYED
        shop.crashing_images.clear()
        assert shop.deploy(app("v2", migration=BROKEN)) is S.DEPLOYED
        assert list_runs(shop) == ["v1", BROKEN, BROKEN]

    def test_new_release_starts_behind_a_job_that_a_rollback_has_skipped(self, shop: Shop) -> None:
        shop.deploy(app("v2", migration=BROKEN))

        assert (shop.deploy(app("v2", migration="v1")), shop.images["web"]) == (S.DEPLOYED, V2)
        assert list_runs(shop) == ["v1", BROKEN]

    def test_changed_database_comes_first_and_returns_after_a_failure(self, shop: Shop) -> None:
        before = read_state(shop, "web", "worker")

        start_until(shop, app("v2", migration=BROKEN, db="db2"), P.JOBS)

        assert shop.images["db"] == ["db2"]
        assert (shop.settle(), shop.images["db"]) == (S.ROLLED_BACK, ["db1"])
        assert read_state(shop, "web", "worker") == before

    @pytest.mark.parametrize(("migration", "result"), [("v2", V2), (BROKEN, V1)])
    def test_job_that_is_running_already_is_awaited(
        self, shop: Shop, migration: str, result: list[str]
    ) -> None:
        shop.update("migrate", with_container(shop.get("migrate").spec, Image=migration))

        start_until(shop, app("v2", migration=migration), P.JOBS)

        assert shop.images["web"] == V1
        shop.settle()
        assert (shop.images["web"], list_runs(shop)) == (result, ["v1", migration])

    def test_unchanged_job_does_not_run_again(self, shop: Shop) -> None:
        assert shop.deploy(app("v2", migration="v1", db="db2")) is S.DEPLOYED
        assert list_runs(shop) == ["v1"]

    def test_job_with_a_restart_policy_is_retried_beside_new_services(self, shop: Shop) -> None:
        retry = RestartPolicy(Condition="on-failure")
        migrate = service("migrate", BROKEN, job(1), restart=retry)

        start_until(shop, with_services(app("v2"), migrate, service("cache")), P.JOBS)
        shop.wait(3)
        shop.crashing_images.clear()

        assert (shop.images["cache"], shop.images["web"]) == (V1, V1)
        assert (shop.settle(), list_runs(shop)) == (S.DEPLOYED, ["v1", BROKEN, BROKEN])

    def test_failure_of_the_last_phase_restores_a_secret_of_the_first(self, shop: Shop) -> None:
        assert shop.deploy(app(BROKEN, migration="v2", key=b"2")) is S.ROLLED_BACK
        assert (shop.images["web"], shop.secrets) == (V1, {b"1": True})
        assert list_runs(shop) == ["v1", "v2"]

    def test_failure_of_the_last_phase_keeps_a_secret_on_request(self, shop: Shop) -> None:
        shop.deploy(app(BROKEN, migration="v2", key=b"2"), RestoreSecrets=False)

        tasks = live_tasks(shop.view, shop.get("web"))
        assert [content_values(shop.view, task.spec) for task in tasks] == [{"shop_key": 2}] * 2

    def test_manual_rollback_runs_no_job_even_if_it_creates_one(self, shop: Shop) -> None:
        shop.deploy(stack(service("web", "v2")), Prune=True)

        assert (shop.roll_back(), shop.images["web"]) == (S.DEPLOYED, V1)
        assert list_runs(shop) == []

    @pytest.mark.slow
    def test_undone_rollback_does_not_report_a_job_that_it_never_ran(self, shop: Shop) -> None:
        shop.deploy(app("v2"))
        for agent in shop.agents.values():
            agent._crashes = lambda image: image == "v1"

        assert shop.roll_back() is S.ROLLED_BACK
        assert "shop_migrate" not in shop.revision.Reason

    def test_rollback_to_a_phased_revision_restores_its_secret(self, shop: Shop) -> None:
        shop.deploy(app("v2", key=b"2"))
        shop.deploy(app("v3", key=b"3"))

        assert (shop.roll_back(RestoreSecrets=True), shop.images["web"]) == (S.DEPLOYED, V2)
        assert (shop.secrets[b"2"], list_runs(shop)) == (True, ["v1", "v2", "v3"])

    @pytest.mark.slow_cases
    @pytest.mark.parametrize("after_s", [0, 0.2, 3, 7, 9, 12])
    @pytest.mark.parametrize(("migration", "result"), [("v2", V2), (BROKEN, V1)])
    def test_new_leader_continues(
        self, shop: Shop, after_s: float, migration: str, result: list[str]
    ) -> None:
        shop.start(app("v2", migration=migration, db="db2", key=b"2"))
        shop.wait(after_s)

        shop.replace_leader(5, from_snapshot=True)

        assert shop.settle() is (S.ROLLED_BACK if migration == BROKEN else S.DEPLOYED)
        assert (shop.images["web"], list_pull_tasks(shop)) == (result, [])
        assert len(shop.view.tasks.by(service=shop.get("migrate").id)) == 2

    def test_ended_revision_keeps_no_secret_data(self, shop: Shop) -> None:
        shop.deploy(app("v2", migration=BROKEN, key=b"hush"))

        assert "hush" not in repr([*shop.view.stack_revisions])

    def test_update_of_a_waiting_service_supersedes_the_deploy(self, shop: Shop) -> None:
        start_until(shop, app("v2"), P.JOBS)

        shop.update("web", with_container(shop.get("web").spec, Image="fix"))

        assert shop.settle() is S.SUPERSEDED
        shop.wait(30)
        assert (shop.images["web"], shop.images["worker"]) == (["fix", "fix"], ["v1"])

    def test_creation_of_a_waiting_service_supersedes_the_deploy(self, shop: Shop) -> None:
        start_until(shop, with_services(app("v2"), service("cache")), P.JOBS)

        shop.call(create_service(shop.env, service("cache", "other")))

        assert shop.settle() is S.SUPERSEDED

    def test_scaling_outlasts_a_failed_job(self, shop: Shop) -> None:
        start_until(shop, app("v2", migration=BROKEN), P.JOBS)

        shop.update("web", replace(shop.get("web").spec, Mode=replicas(3)))

        assert (shop.settle(), shop.images["web"]) == (S.ROLLED_BACK, ["v1"] * 3)

    def test_rotation_wins_over_a_secret_that_is_still_to_be_written(self, shop: Shop) -> None:
        start_until(shop, app("v2", db="db2", key=b"2"), P.DEPENDENCIES)

        shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"3", SYSTEM))

        assert shop.settle() is S.DEPLOYED
        tasks = live_tasks(shop.view, shop.get("web"))
        assert [content_values(shop.view, task.spec) for task in tasks] == [{"shop_key": 3}] * 2

    def test_phase_that_the_cluster_refuses_by_now_is_not_written(self, shop: Shop) -> None:
        shop.call(create_object(shop.env, SECRET, SecretSpec(Name="token", Data=b"1")))
        before = read_state(shop, "web", "worker")
        worker = service("worker", "v2", secrets=("token",))
        start_until(shop, with_services(app("v2"), worker), P.JOBS)

        shop.call(remove_object(shop.env, SECRET, "token"))

        assert shop.settle() is S.ROLLED_BACK
        assert shop.revision.Reason == (
            "service shop_worker: secret not found: token; "
            "the work of shop_migrate is not undone: check that the earlier release still works"
        )
        assert read_state(shop, "web", "worker") == before


def test_first_job_finds_a_service_that_it_does_not_name(shop: Shop) -> None:
    web = service("web", labels=needs("migrate:complete"))

    start_until(shop, stack(service("db"), service("migrate", mode=job(1)), web), P.JOBS)

    assert [*shop.images] == ["db", "migrate"]
    assert shop.settle() is S.DEPLOYED


def test_failed_first_job_leaves_nothing(shop: Shop) -> None:
    assert shop.deploy(app("v1", migration=BROKEN)) is S.ROLLED_BACK
    assert (shop.services, shop.secrets) == ([], {})


def test_first_deploy_is_listed_while_it_pulls(shop: Shop) -> None:
    shop.agents[NODES[0]].slow_images.add("v1")

    shop.start(app("v1"))

    assert [(s.Name, s.Revision.Phase) for s in list_stacks(shop.env)] == [("shop", P.IMAGES)]


def test_stack_with_older_defaults_keeps_its_retries_but_is_protected(shop: Shop) -> None:
    shop.deploy(app("v1"), Defaults=StackDefaults.V0_3)
    before = read_state(shop, "web", "worker")

    assert list_phases(shop, app("v2")) == [(P.JOBS, "migrate"), (P.SERVICES, "web worker")]
    assert shop.deploy(app("v2", migration=BROKEN)) is S.ROLLED_BACK
    assert list_runs(shop) == ["v1", BROKEN, BROKEN, BROKEN]
    assert read_state(shop, "web", "worker") == before


class TestImages:
    """Later deploys of a replicated and a global service."""

    @pytest.fixture(autouse=True)
    def _deploy_first_release(self, shop: Shop) -> None:
        shop.deploy(stack(service("web"), service("agent", mode=GLOBAL)))

    def test_change_without_a_new_image_is_written_at_once(self, shop: Shop) -> None:
        shop.start(stack(service("web", mode=replicas(3))))

        assert (shop.revision.Phase, shop.get("web").spec.Mode) == (None, replicas(3))

    def test_image_that_no_node_can_pull_changes_nothing(self, shop: Shop) -> None:
        before = read_state(shop, "web", "agent")
        for agent in shop.agents.values():
            agent.missing_images.add("typo")

        state = shop.deploy(stack(service("web", "typo"), service("agent", "v2", GLOBAL)))

        assert (state, shop.revision.Phase) == (S.ROLLED_BACK, P.IMAGES)
        assert shop.revision.Reason.startswith("service shop_web: cannot pull its image on host-")
        assert (read_state(shop, "web", "agent"), list_pull_tasks(shop)) == (before, [])

    def test_image_that_one_node_of_a_global_service_lacks_changes_nothing(
        self, shop: Shop
    ) -> None:
        shop.agents[NODES[0]].missing_images.add("v2")

        assert shop.deploy(stack(service("agent", "v2", GLOBAL))) is S.ROLLED_BACK
        assert shop.revision.Phase is P.IMAGES

    def test_image_that_is_only_on_the_suitable_node_is_deployed(self, shop: Shop) -> None:
        for node_id in NODES[1:]:
            shop.agents[node_id].missing_images.add("v2")
        placement = Placement(Constraints=[f"node.id=={NODES[0]}"])

        assert shop.deploy(stack(service("web", "v2", Placement=placement))) is S.DEPLOYED

    def test_slow_node_delays_the_deploy_only_for_a_while(self, shop: Shop) -> None:
        shop.agents[NODES[0]].slow_images.add("v2")
        shop.start(stack(service("web", "v2"), service("new", "v2")))
        shop.wait(20)

        status = inspect_stack(shop.env, "shop")
        assert len(list_pull_tasks(shop)) == len(NODES)
        assert [(s.Name, s.Message) for s in status.Services if s.State] == [
            (name, f"its image is being pulled on host-{NODES[0]}")
            for name in ("shop_web", "shop_new")
        ]
        shop.wait(11)
        assert (shop.revision.Phase, list_pull_tasks(shop)) == (P.SERVICES, [])

    def test_deadline_ends_a_pull_that_no_node_finishes(self, shop: Shop) -> None:
        for agent in shop.agents.values():
            agent.slow_images.add("v2")

        assert shop.deploy(stack(service("web", "v2")), Deadline=60 * 10**9) is S.ROLLED_BACK
        assert shop.images["web"] == V1

    def test_node_that_goes_down_is_not_waited_for(self, shop: Shop) -> None:
        agent = shop.agents[NODES[0]]
        agent.is_cut_off = True
        agent.disconnect()

        assert shop.deploy(stack(service("agent", "v2", GLOBAL))) is S.DEPLOYED

    @pytest.mark.parametrize("is_removed", [False, True])
    def test_pull_tasks_end_with_their_deploy(self, shop: Shop, is_removed: bool) -> None:
        shop.agents[NODES[0]].slow_images.add("v2")
        shop.start(stack(service("web", "v2")))
        shop.wait(1)

        if is_removed:
            for name in ("shop_agent", "shop_web"):
                shop.call(remove_service(shop.env, name))
        else:
            shop.roll_back()
        shop.wait(1)

        assert list_pull_tasks(shop) == []


def test_half_upgraded_cluster_keeps_serving_and_runs_no_old_job(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 3)
    with closing(Shop()) as shop:
        shop.deploy(app("v1"))
        tasks = live_tasks(shop.view, shop.get("web"))

        assert list_phases(shop, app("v2")) == [(P.SERVICES, "migrate web worker")]
        assert shop.deploy(app("v2", migration=BROKEN)) is S.ROLLED_BACK
        assert [t.id for t in live_tasks(shop.view, shop.get("web"))] == [t.id for t in tasks]
        assert list_runs(shop) == ["v1", BROKEN, BROKEN, BROKEN]
        assert (shop.deploy(app("v2")), shop.images["web"]) == (S.DEPLOYED, V2)


@pytest.mark.parametrize("defaults", [None, StackDefaults.V0_4])
def test_kept_secret_of_an_early_phase_stays_in_the_services_of_a_later_phase(shop, defaults):
    shop.deploy(app("v1"), Defaults=defaults)

    state = shop.deploy(app(BROKEN, migration="v2", key=b"2"), RestoreSecrets=False)

    [reference] = shop.get("web").spec.TaskTemplate.ContainerSpec.Secrets
    assert (state, shop.view.secrets.require(reference.SecretID).spec.Data) == (S.ROLLED_BACK, b"2")


class TestOlderLevel:
    """A stack with the defaults 0.3.0, at the level 0.3.0 and at the next."""

    @pytest.mark.parametrize(("level", "image"), [("0.3.0", "v2"), ("0.4.0", "v1")])
    def test_deploy_writes_all_services_before_its_job_has_run(
        self, shop: Shop, level: str, image: str
    ) -> None:
        shop.set_level(CompatibilityLevel(level))
        shop.deploy(app("v1"), Defaults=StackDefaults.V0_3)

        shop.start(app("v2"))

        assert image_of(shop.get("web").spec.TaskTemplate) == image
        assert (shop.settle(), list_runs(shop)) == (S.DEPLOYED, ["v1", "v2"])

    @pytest.mark.parametrize(("level", "field"), [("0.3.0", "Warnings"), ("0.4.0", "Errors")])
    def test_plan_only_warns_of_a_deploy_in_progress(
        self, shop: Shop, level: str, field: str
    ) -> None:
        shop.set_level(CompatibilityLevel(level))
        shop.start(app("v1"), Defaults=StackDefaults.V0_3)

        plan = shop.plan(app("v2"))

        assert "is still deploying" in getattr(plan, field)[0]
        assert bool(plan.Errors) == (field == "Errors")

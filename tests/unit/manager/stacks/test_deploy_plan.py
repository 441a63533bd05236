"""A plan shows a deploy's changes and faults; a deploy with faults changes nothing."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from manager.services.create import create_service
from manager.stacks.core.refusals import DeployInProgress, StackRefused
from manager.stacks.steps.table import assess_deploy
from manager.state.queries.stacks import find_latest
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.configs import ConfigSpec
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import DeployState, FieldChange, TaskForecast
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, GLOBAL_JOB, job, replicas
from tests.unit.manager.stacks.harness import CANARY, Shop, service, stack

HOST_PORT = PortConfig(TargetPort=80, PublishedPort=8080, PublishMode="host")


def test_plan_of_a_new_stack_lists_its_objects_and_changes_nothing(shop: Shop) -> None:
    version = shop.view.version

    plan = shop.plan(stack(service("web", networks=("front",)), key=b"hush"))

    assert [(c.Action, c.Kind, c.Name) for c in plan.Changes] == [
        ("create", "network", "shop_front"),
        ("create", "secret", "shop_key"),
        ("create", "service", "shop_web"),
    ]
    assert plan.Changes[-1].Tasks == TaskForecast(Started=2)
    assert shop.view.version == version


def test_plan_names_the_unknown_labels_of_all_objects(shop: Shop) -> None:
    mount = Mount(
        Type="volume", Source="d", Target="/d", VolumeOptions=VolumeOptions(Labels={"skep.c": ""})
    )
    web = service("web", labels={"skep.a": ""}, networks=("front",))
    spec = stack(with_container(web, Labels={"skep.b": ""}, Mounts=[mount]), key=b"hush")
    spec = replace(
        spec,
        Networks=[replace(spec.Networks[0], Labels={"skep.d": ""})],
        Secrets=[replace(spec.Secrets[0], Labels={"skep.e": ""})],
        Configs=[ConfigSpec(Name="shop_page", Data=b"x", Labels={"skep.f": ""})],
    )

    plan = shop.plan(spec)

    assert sorted(text.partition(" has no effect")[0] for text in plan.Warnings) == [
        'config shop_page: label "skep.f"',
        'network shop_front: label "skep.d"',
        'secret shop_key: label "skep.e"',
        'service shop_web: label "skep.a"',
        'service shop_web: label "skep.b"',
        'service shop_web: volume label "skep.c"',
    ]
    assert plan.Errors == []


def test_plan_shows_changed_fields_and_replaced_tasks(shop: Shop) -> None:
    shop.deploy(stack(with_container(service("web"), Env=["A=1", "B=2"]), service("db")))
    web = with_container(service("web", "v2", replicas(3)), Env=["B=3"])

    (change,) = shop.plan(stack(web, service("db"))).Changes

    assert change.Fields == [
        FieldChange("Mode.Replicated.Replicas", "2", "3"),
        FieldChange("TaskTemplate.ContainerSpec.Env.A", "1", None),
        FieldChange("TaskTemplate.ContainerSpec.Env.B", "2", "3"),
        FieldChange("TaskTemplate.ContainerSpec.Image", "v1", "v2"),
    ]
    assert change.Tasks == TaskForecast(Started=1, Replaced=2)


def test_plan_ignores_defaults_forced_updates_and_a_pinned_digest(shop: Shop) -> None:
    pinned = service("web", f"v1@sha256:{'a' * 64}", ForceUpdate=3)
    shop.call(create_service(shop.env, pinned))
    explicit = service("web", restart=RestartPolicy(Condition="any", Delay=5 * 10**9))

    assert shop.plan(stack(explicit)).Changes == []


def test_plan_never_shows_secret_data_and_has_a_stable_id(shop: Shop) -> None:
    web = service("web", secrets=("shop_key",))
    shop.deploy(stack(web, key=b"hush"))

    first, second = (shop.plan(stack(web, key=b"other")) for _ in range(2))

    assert first == second
    assert [(f.Path, f.Old, f.New) for change in first.Changes for f in change.Fields] == [
        ("Data", "(old content)", "(new content)"),
        ("TaskTemplate.ContainerSpec.Secrets[shop_key]", "(old content)", "(new content)"),
    ]


def test_fault_of_a_secrets_template_does_not_quote_its_data(shop: Shop) -> None:
    secret = SecretSpec(Name="shop_key", Data=b"{{ hush }}", Templating=Driver(Name="golang"))

    plan = shop.plan(replace(stack(service("web")), Secrets=[secret]))

    assert len(plan.Errors) == 1
    assert b"hush" not in msgspec.json.encode(plan)


@pytest.mark.parametrize(
    ("changed", "unplaced", "reason"),
    [
        (service("web", Placement=Placement(Constraints=["node.id==x"])), 2, "constraints"),
        (service("web", "v2", replicas(5), port=HOST_PORT), 2, "port"),
        (service("web", "v2", replicas(4), Placement=Placement(MaxReplicas=1)), 1, "replicas"),
    ],
)
def test_plan_gives_the_schedulers_reason_and_deploy_is_refused(
    shop: Shop, changed: object, unplaced: int, reason: str
) -> None:
    shop.deploy(stack(service("web")))

    ((text, count),) = shop.plan(stack(changed)).Changes[0].Tasks.Unplaced.items()

    assert (count, reason in text) == (unplaced, True)
    with pytest.raises(StackRefused, match="would find no node"):
        shop.start(stack(changed))


@pytest.mark.parametrize("mode", [replicas(3), GLOBAL])
@pytest.mark.parametrize(("order", "fits"), [("stop-first", True), ("start-first", False)])
def test_plan_frees_a_host_port_only_if_the_old_task_stops_first(
    shop: Shop, mode: object, order: str, fits: bool
) -> None:
    update = UpdateConfig(Parallelism=1, Order=order)
    shop.deploy(stack(service("web", "v1", mode, port=HOST_PORT, update=update)))

    plan = shop.plan(stack(service("web", "v2", mode, port=HOST_PORT, update=update)))

    assert (plan.Errors == []) is fits


def test_plan_names_a_rollout(shop: Shop) -> None:
    shop.deploy(stack(service("web", labels=CANARY)))

    assert shop.plan(stack(service("web", "v2", labels=CANARY))).Changes[0].Strategy == "canary"


def test_stack_whose_last_services_are_invalid_changes_nothing(shop: Shop) -> None:
    port = PortConfig(TargetPort=80, PublishedPort=8080)
    shop.deploy(stack(service("web"), service("agent", mode=GLOBAL)))
    shop.wait(30)
    version = shop.view.version
    faulty = stack(
        service("web", "v2", port=port, networks=("front",)),
        service("agent", mode=GLOBAL_JOB),
        service("twin", port=port),
        service("api", secrets=("missing",)),
        service("last", labels={"skep.rollout.strategi": "canary"}),
        key=b"hush",
    )

    with pytest.raises(StackRefused) as refusal:
        shop.start(faulty)

    subjects = [line.strip().partition(":")[0] for line in refusal.value.message.splitlines()[1:]]
    assert subjects == [f"service shop_{name}" for name in ("agent", "twin", "api", "last")]
    assert "rpc error" not in refusal.value.message
    assert shop.view.version == version


@pytest.mark.parametrize(
    ("dependency", "problem"),
    [("nobody", "no such service"), ("idle", "no replicas"), ("idle:complete", "not a job")],
)
def test_dependency_that_can_never_be_met_is_a_fault(
    shop: Shop, dependency: str, problem: str
) -> None:
    web = service("web", labels={"skep.depends_on": dependency})

    (fault,) = shop.plan(stack(web, service("idle", mode=replicas(0)))).Errors

    assert problem in fault


def test_deploy_does_not_take_a_service_from_outside_the_stack(shop: Shop) -> None:
    shop.call(create_service(shop.env, replace(service("web"), Labels={})))

    assert shop.plan(stack(service("web"))).Errors == [
        "service shop_web: a service outside the stack has this name"
    ]


def test_host_name_moves_between_services_in_one_deploy(shop: Shop) -> None:
    route = {"skep.http.port": "80", "skep.http.host": "shop.test"}
    shop.deploy(stack(service("new"), service("old", labels=route)))

    assert shop.plan(stack(service("new", labels=route), service("old"))).Errors == []


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (stack(), "has no services"),
        (stack(service("web"), service("WEB")), "2 services named"),
        (replace(stack(service("web")), Name="a b"), "invalid stack name"),
        (stack(*(service(f"s{n}", mode=job(1)) for n in range(251))), "the limit is 250"),
        (
            replace(
                stack(service("web")),
                Configs=[ConfigSpec(Name=name, Data=b"x" * 800_000) for name in "ab"],
            ),
            "too large for one deploy",
        ),
    ],
)
def test_stack_past_a_limit_is_refused(shop: Shop, spec: object, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        shop.start(spec)


def test_deploy_with_a_plan_id_needs_the_same_changes(shop: Shop) -> None:
    shop.deploy(stack(service("web")))
    wanted = stack(service("web", "v2"))
    outdated = shop.plan(wanted).ID
    shop.update("web", replace(shop.get("web").spec, Mode=replicas(1)))

    with pytest.raises(Conflict, match="has changed since plan"):
        shop.start(wanted, PlanID=outdated)

    assert shop.deploy(wanted, PlanID=shop.plan(wanted).ID) is DeployState.DEPLOYED


def test_plan_id_covers_the_spec_of_a_new_service(shop: Shop) -> None:
    reviewed = shop.plan(stack(service("web", "v1"))).ID

    with pytest.raises(Conflict, match="has changed since plan"):
        shop.start(stack(service("web", "v2")), PlanID=reviewed)

    assert shop.deploy(stack(service("web", "v1")), PlanID=reviewed) is DeployState.DEPLOYED


def test_stack_has_one_deploy_at_a_time(shop: Shop) -> None:
    shop.start(stack(service("web")))

    with pytest.raises(DeployInProgress) as refusal:
        shop.start(stack(service("web", "v2")))
    assert shop.plan(stack(service("web", "v2"))).Errors == [refusal.value.message]


def test_progress_counts_the_tasks_that_still_run_as_before(shop: Shop) -> None:
    shop.deploy(stack(service("web")))
    shop.start(stack(with_container(service("web"), Env=["A=1"])))
    view = shop.env.store.view()

    [progress] = assess_deploy(view, find_latest(view, "shop"), shop.env.store.now_ns())

    assert progress.message == "0 of 2 tasks run as deployed, and 2 still run as before"

"""The plan, the scheduler and the status foresee the writers that a node refuses."""

import pytest
from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import get_task_consumer
from manager.orchestrator.claims.core.findings import check_writers
from manager.orchestrator.claims.core.writers import build_guard_labels
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.state.objects.task import OneOff
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.labels.table.databases import DATABASE
from skep.api.types.containers import BindOptions, Mount, VolumeDriverConfig, VolumeOptions
from skep.api.types.data.claims import SINGLE_LABEL
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState, StackDefaults, StackSpec
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    get_pending_reason,
    list_running_nodes,
    volume,
)
from tests.unit.manager.stacks.harness import stack

DATA, SHARED = volume("pg"), volume("pg", use="shared")
MYSQL = "mysql:8"


def folder(path):
    options = BindOptions(CreateMountpoint=True)
    return Mount(Type="bind", Source=path, Target="/data", BindOptions=options)


def bound_volume(name):
    driver = VolumeDriverConfig(Options={"type": "none", "o": "bind", "device": "/srv/pg"})
    return volume(name, VolumeOptions=VolumeOptions(DriverConfig=driver))


def subpath(path):
    return volume("pg", VolumeOptions=VolumeOptions(Subpath=path))


def staging(spec):
    spec = replace(spec, Name="staging_db", Labels=spec.Labels | {NAMESPACE_LABEL: "staging"})
    return StackSpec(Name="staging", Services=[spec])


CASES = {
    "volume": (DATA, app("db", DATA), True),
    "folder": (folder("/srv/pg"), app("db", folder("/srv/pg")), True),
    "nested folder": (folder("/srv/pg"), app("db", folder("/srv")), True),
    "volumes on one folder": (bound_volume("a"), app("db", bound_volume("b")), True),
    "other node": (folder("/srv/pg"), app("db", folder("/srv/pg"), on="==host-w2"), False),
    "other subpath": (subpath("a"), app("db", subpath("b")), False),
    "reader": (DATA, app("db", volume("pg", ReadOnly=True)), False),
    "no replica": (DATA, app("db", DATA, count=0), False),
    "shared by its owner": (SHARED, app("db", DATA), False),
    "shared folder": (
        folder("/srv/pg"),
        app("db", folder("/srv/pg"), labels={"skep.shared-folders": "/data/"}),
        False,
    ),
}


@pytest.mark.parametrize(("mount", "second", "is_refused"), CASES.values(), ids=CASES)
def test_plan_refuses_a_second_stack_on_the_same_data(shop, mount, second, is_refused):
    shop.deploy(stack(app("db", mount, on="==host-w1")), Defaults=StackDefaults.V0_5)

    errors = shop.plan(staging(second)).Errors

    assert ["beside shop_db" in error for error in errors] == [True] * is_refused


def test_other_stack_cannot_declare_a_database_shared(shop):
    shop.deploy(stack(app("db", DATA, image=MYSQL)))

    assert "beside shop_db" in shop.plan(staging(app("db", SHARED, image=MYSQL))).Errors[0]


@pytest.mark.parametrize(("image", "expected"), [(MYSQL, (1, 0)), ("web", (0, 1))])
def test_older_defaults_refuse_only_a_second_database(shop, image, expected):
    spec = app("db", DATA, image=image)
    shop.deploy(stack(spec), Defaults=StackDefaults.V0_4)

    plan = shop.plan(staging(spec), Defaults=StackDefaults.V0_4)

    assert (len(plan.Errors), len(plan.Hazards)) == expected


def test_first_deploy_refuses_two_servers_on_one_volume(shop):
    replicas = stack(app("db", DATA, image=MYSQL, count=2))
    services = stack(*(app(name, DATA, image=MYSQL) for name in "ab"))

    assert "destroys a database" in shop.plan(replicas).Errors[0]
    assert "beside shop_" in shop.plan(services).Errors[0]


def two_servers(image=MYSQL, mount=DATA, **labels):
    return stack(*(app(name, mount, image=image, labels=labels) for name in "ab"))


@pytest.mark.parametrize("names", [["a", "b"], ["a", "a"]], ids=["services", "replicas"])
def test_older_level_runs_updates_and_restarts_two_servers_on_one_volume(shop, names):
    shop.volume_nodes = None
    shop.set_level(CompatibilityLevel.V0_4)
    for image in (MYSQL, "mysql:9"):
        specs = (app(n, DATA, image=image, count=names.count(n)) for n in sorted({*names}))
        assert shop.deploy(stack(*specs)) is DeployState.DEPLOYED

    for availability in ("drain", "active"):
        change_node_spec(shop, get_homes(shop)["pg"], Availability=availability)
        shop.wait(10)

    assert [node for name in {*names} for node in list_running_nodes(shop, name)] == [
        get_homes(shop)["pg"]
    ] * 2
    assert [*check_writers(shop.view)] == []


def test_older_level_warns_of_two_servers_unless_they_are_declared(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    labels = {"skep.database": "redis"}

    guessed, declared = (shop.plan(two_servers("redis:8", **ls)) for ls in ({}, labels))

    assert guessed.Errors == []
    assert "beside shop_" in guessed.Hazards[0].Message
    assert "beside shop_" in declared.Errors[0]


def test_remedy_for_two_servers_moves_no_files(shop):
    shop.volume_nodes = None
    shop.set_level(CompatibilityLevel.V0_4)
    shop.deploy(two_servers())
    shop.set_level(CompatibilityLevel.V0_5)
    assert "label it skep.volume=shared" in shop.plan(two_servers("mysql:9")).Errors[0]

    assert shop.deploy(two_servers(mount=SHARED)) is DeployState.DEPLOYED

    assert list_running_nodes(shop, "a") == list_running_nodes(shop, "b") == [get_homes(shop)["pg"]]
    assert [*check_writers(shop.view)] == []


def test_remedy_for_servers_of_two_stacks_moves_no_files(shop):
    guessed, plain = (
        app("db", DATA, image=MYSQL, labels=ls) for ls in ({}, {DATABASE.name: "none"})
    )
    shop.deploy(stack(guessed), Defaults=StackDefaults.V0_4)
    refusal = shop.plan(staging(guessed), Defaults=StackDefaults.V0_4).Errors[0]

    shop.deploy(stack(plain))

    assert "label both services skep.database=none" in refusal
    assert shop.plan(staging(plain), Defaults=StackDefaults.V0_4).Errors == []


def test_replicas_of_a_database_may_each_have_a_volume(shop):
    spec = app("db", volume("pg-{{.Task.Slot}}"), image=MYSQL, count=2, on="==host-w1")

    assert shop.deploy(stack(spec)) is DeployState.DEPLOYED


@pytest.mark.parametrize("mount", [DATA, folder("/srv/pg")], ids=["volume", "folder"])
def test_database_without_dependents_cannot_be_scaled(shop, mount):
    shop.deploy(stack(app("db", mount, image=MYSQL)))

    with pytest.raises(InvalidSpec, match="destroys a database"):
        shop.update("db", app("db", mount, image=MYSQL, count=2))


def test_scheduler_assigns_one_replica_of_a_database_without_a_plan(shop):
    shop.deploy(stack(app("web")))

    shop.call(create_service(shop.env, app("db", DATA, image=MYSQL, count=2)))
    shop.wait(5)

    assert len(list_running_nodes(shop, "db")) == 1
    assert get_pending_reason(shop, "db").startswith("waits for the volume pg, to which shop_db.")


def test_waiting_service_gets_the_data_only_once_its_writer_is_removed(shop):
    shop.deploy(stack(app("db", DATA, image=MYSQL)))
    shop.call(create_service(shop.env, replace(app("copy", DATA, image=MYSQL), Labels={})))
    shop.wait(2)

    for availability in ("drain", "active"):
        change_node_spec(shop, get_homes(shop)["pg"], Availability=availability)
        shop.wait(10)

    assert shop.deploy(stack(app("db", DATA, image="mysql:9"))) is DeployState.DEPLOYED
    assert list_running_nodes(shop, "copy") == []
    shop.call(remove_service(shop.env, shop.get("db").id))
    shop.wait(10)
    assert list_running_nodes(shop, "copy") == [get_homes(shop)["pg"]]


def test_servers_that_already_share_a_volume_keep_running_and_are_reported(shop):
    spec = stack(app("db", DATA, image=MYSQL, count=2, on="==host-w1"))
    shop.volume_nodes = None
    shop.deploy(spec, Defaults=StackDefaults.V0_3)
    task_ids = {task.id for task in live_tasks(shop.view, shop.get("db"))}

    response = shop.start(spec, Defaults=StackDefaults.V0_5)
    shop.wait(10)

    assert any("destroys a database" in hazard.Message for hazard in response.Hazards)
    assert {task.id for task in live_tasks(shop.view, shop.get("db"))} == task_ids
    assert [(f.Level, f.Reason) for f in check_writers(shop.view)] == [("error", "second-writer")]


def test_second_writer_that_older_defaults_permit_is_a_warning(shop):
    shop.volume_nodes = None
    shop.deploy(stack(app("db", DATA), app("worker", DATA)), Defaults=StackDefaults.V0_4)
    assert [*check_writers(shop.view)] == []

    shop.call(create_service(shop.env, replace(app("copy", DATA), Labels={})))
    shop.wait(5)

    assert {finding.Level for finding in check_writers(shop.view)} == {"warning"}
    shop.set_level(CompatibilityLevel.V0_4)
    assert [*check_writers(shop.view)] == []


@pytest.mark.parametrize(
    ("level", "guards"),
    [(CompatibilityLevel.V0_4, {}), (CompatibilityLevel.V0_5, {SINGLE_LABEL: "pg"})],
)
def test_only_the_newer_level_keeps_a_one_off_server_from_its_database(shop, level, guards):
    shop.set_level(level)
    shop.deploy(stack(app("db", DATA, image=MYSQL)), Defaults=StackDefaults.V0_4)
    (task,) = live_tasks(shop.view, shop.get("db"))
    slot = get_task_consumer(shop.view, task)

    assert build_guard_labels(shop.view, replace(task, one_off=OneOff()), slot) == guards

"""The homes of a stack's data, under the leader's real loops."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.statuses import apply_report
from manager.nodes.operations import remove_node
from manager.orchestrator.claims.core.mounts import rewrite_claimed_mounts
from manager.orchestrator.claims.operations import ClaimInUse, list_claims, move_claim
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.update import update_service
from manager.state.queries.node_status import mark_paused
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.containers import BindOptions, Mount, VolumeDriverConfig, VolumeOptions
from skep.api.types.data.claims import EXCLUSIVE_LABEL
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.nodes import NodeState
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement
from tests.stateful.cluster import NODES
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    get_pending_reason,
    list_running_nodes,
    report_volumes,
    volume,
)
from tests.unit.manager.orchestrator.core.world import GLOBAL, job
from tests.unit.manager.stacks.harness import BROKEN, CANARY, stack

DEPLOYED = DeployState.DEPLOYED
DATA, UPLOADS, MEDIA = volume("pg"), volume("uploads", "/uploads"), volume("media", "/media")
UNNAMED = Mount(Type="volume", Target="/var/lib/data")
FOLDER = Mount(
    Type="bind",
    Source="/srv/shop/pg",
    Target="/data",
    BindOptions=BindOptions(CreateMountpoint=True),
)
START_FIRST = UpdateConfig(Parallelism=1, Order="start-first")
DATABASES = {
    "named": lambda tag, **options: app("db", DATA, image=f"db:{tag}", **options),
    "unnamed": lambda tag, **options: app("db", UNNAMED, image=f"db:{tag}", **options),
    "image": lambda tag, **options: app("db", image=f"postgres:{tag}", **options),
    "folder": lambda tag, **options: app("db", FOLDER, image=f"db:{tag}", **options),
}
each_database = pytest.mark.parametrize("database", DATABASES.values(), ids=DATABASES)


def remove_stack(shop):
    for service in shop.services:
        shop.call(remove_service(shop.env, service.id))


def list_hazards(plan):
    return [hazard.Message for hazard in plan.Hazards if hazard.Kind == "data"]


@pytest.mark.slow_cases
@each_database
def test_database_keeps_its_data_and_one_writer_in_a_start_first_update(shop, database) -> None:
    shop.deploy(stack(database(1, update=START_FIRST)))
    (home,) = list_running_nodes(shop, "db")
    busy = app("busy", count=4, on=f"==host-{home}")
    shop.deploy(stack(database(1, update=START_FIRST), busy))

    response = shop.start(stack(database(2, update=START_FIRST), busy))

    assert shop.settle() is DEPLOYED
    assert "its old task stops first" in " ".join(response.Warnings)
    assert (list_running_nodes(shop, "db"), [*get_homes(shop).values()]) == ([home], [home])
    assert len(shop.agents[home].disk.volumes) == 1


@each_database
@pytest.mark.parametrize("cause", ["is drained", "is down", "has left the swarm"])
def test_task_waits_until_the_command_of_its_message_is_run(shop, database, cause) -> None:
    shop.deploy(stack(database(1)))
    (home,) = list_running_nodes(shop, "db")
    if cause == "is drained":
        change_node_spec(shop, home, Availability="drain")
    else:
        shop.cut_off(home, loses_power=True)
    shop.wait(25)
    if cause == "has left the swarm":
        shop.call(remove_node(shop.env, home, force=True))
        shop.wait(8)
    reason = get_pending_reason(shop, "db")
    assert f"on host-{home}, which {cause}: " in reason
    assert list_claims(shop.env)[0].Reason == reason

    shop.volume_nodes.clear()
    shop.release(*re.search("`skep volume release ([^`]+)`", reason)[1].split())
    shop.wait(8)

    assert [*get_homes(shop).values()] == list_running_nodes(shop, "db") != [home]


def test_node_with_a_full_disk_is_not_called_down(shop) -> None:
    shop.deploy(stack(app("db", DATA)))
    (home,) = list_running_nodes(shop, "db")
    shop.call(shop.leader.change_node(home, mark_paused))

    (error,) = shop.plan(stack(app("db", DATA, image="v2"))).Errors

    assert shop.view.nodes.require(home).status.State == NodeState.DISCONNECTED
    assert "which takes no new tasks while its daemon restarts or its disk is full" in error


@pytest.mark.parametrize("node_id", NODES)
def test_sharers_start_on_the_node_that_suits_the_last_of_a_chain(shop, node_id) -> None:
    reader = app("a", replace(UPLOADS, ReadOnly=True), count=2)
    setup = app("b", UPLOADS, MEDIA, mode=job(1, 1))
    last = app("c", MEDIA, on=f"==host-{node_id}", labels={"skep.depends_on": "b:complete"})

    assert shop.deploy(stack(reader, setup, last)) is DEPLOYED

    assert get_homes(shop) == {"uploads": node_id, "media": node_id}
    assert list_running_nodes(shop, "a") + list_running_nodes(shop, "c") == [node_id] * 3


def test_plan_refuses_sharers_that_no_node_suits(shop) -> None:
    apart = stack(app("a", UPLOADS, on="==host-w1"), app("b", UPLOADS, on="==host-w2"))
    spread = stack(app("a", UPLOADS, count=2, Placement=Placement(MaxReplicas=1)))

    assert "no node meets all their constraints" in shop.plan(apart).Errors[0]
    assert "give the volume the label skep.volume=cache" in shop.plan(spread).Errors[0]


def test_plan_refuses_a_constraint_that_excludes_the_home(shop) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w1")))

    (error,) = shop.plan(stack(app("db", DATA, on="==host-w2"))).Errors

    assert "waits for the volume pg on host-w1, which cannot take the task" in error
    assert "`skep volume move pg NODE`" in error


def test_plan_refuses_a_service_that_joins_two_homes(shop) -> None:
    apart = app("a", UPLOADS, on="==host-w1"), app("b", MEDIA, on="==host-w2")
    shop.deploy(stack(*apart))

    errors = shop.plan(stack(*apart, app("c", UPLOADS, MEDIA))).Errors

    assert "`skep volume set-home media host-w1`" in errors[0]


def test_canary_and_a_service_outside_the_stack_run_at_the_home(shop) -> None:
    shop.deploy(stack(app("web", UPLOADS, count=2, labels=CANARY)))
    backup = replace(app("backup", replace(UPLOADS, ReadOnly=True)), Labels={})

    shop.call(create_service(shop.env, backup))
    state = shop.deploy(stack(app("web", UPLOADS, count=2, labels=CANARY, image="v2")))

    assert state is DeployState.PAUSED
    assert {*list_running_nodes(shop, "web"), *list_running_nodes(shop, "backup")} == {
        get_homes(shop)["uploads"]
    }


def test_canary_of_a_database_is_refused_unless_its_volume_is_shared(shop) -> None:
    shared = volume("uploads", use="shared")

    (error,) = shop.plan(stack(app("db", DATA, labels=CANARY))).Errors

    assert "would run two tasks on the volume pg" in error
    assert shop.plan(stack(app("db", shared, labels=CANARY))).Errors == []


def test_service_update_cannot_start_a_canary_of_a_database(shop) -> None:
    shop.deploy(stack(app("db", image="postgres:1", labels=CANARY)))

    with pytest.raises(InvalidSpec, match="a canary rollout would run two tasks"):
        shop.update("db", with_container(shop.get("db").spec, Image="postgres:2"))


def nfs(name):
    driver = VolumeDriverConfig(Options={"type": "nfs", "device": ":/x", "o": "addr=server"})
    return volume(name, VolumeOptions=VolumeOptions(DriverConfig=driver))


@pytest.mark.parametrize(
    "spec",
    [
        app("web", volume("x", use="cache"), count=3),
        app("web", volume("x", use="remote"), count=3),
        app("web", nfs("x"), count=3),
        app("web", volume("x-{{.Node.ID}}"), count=3),
        app("web", volume("x", ReadOnly=True), count=3),
        app("web", DATA, count=3, image="postgres", labels={"skep.stateful": "false"}),
        app("web", DATA, mode=GLOBAL),
        app("web", replace(FOLDER, Source="/var/run/docker.sock"), count=3),
        app("web", replace(FOLDER, Source="/dev/snd"), count=3),
    ],
)
def test_mount_without_data_of_one_node_gets_no_home(shop, spec) -> None:
    shop.volume_nodes = None

    shop.deploy(stack(spec))

    assert (list_running_nodes(shop, "web"), get_homes(shop)) == ([*NODES], {})


def test_misspelt_use_of_a_volume_is_refused(shop) -> None:
    (error,) = shop.plan(stack(app("web", volume("x", use="cahce")))).Errors

    assert "write one of the values cache, remote, shared" in error


def test_each_replica_has_its_own_unnamed_volume(shop) -> None:
    shop.deploy(stack(app("db", image="postgres:1", count=3)))
    homes = get_homes(shop)

    shop.deploy(stack(app("db", image="postgres:2", count=1)))
    assert list_running_nodes(shop, "db") == [
        homes[build_anonymous_volume_name("shop_db", 1, "/var/lib/data")]
    ]
    shop.deploy(stack(app("db", image="postgres:2", count=3)))

    assert (get_homes(shop), sorted(homes.values())) == (homes, [*NODES])


def test_services_with_nested_folders_run_together(shop) -> None:
    parent = replace(FOLDER, Source="/srv/shop/", ReadOnly=True)

    shop.deploy(stack(app("backup", parent), app("db", FOLDER, on="==host-w3")))

    assert (list_running_nodes(shop, "backup"), get_homes(shop)["shop:srv-shop-pg"]) == (
        ["w3"],
        "w3",
    )


def test_folder_that_had_data_is_not_created_again(shop) -> None:
    created = []
    for image in ("v1", "v2"):
        shop.deploy(stack(app("db", FOLDER, image=image)))
        (task,) = live_tasks(shop.view, shop.get("db"))
        created.append(
            bool(rewrite_claimed_mounts(task).ContainerSpec.Mounts[0].BindOptions.CreateMountpoint)
        )

    assert created == [True, False]


def test_deleted_volume_is_not_created_again(shop) -> None:
    shop.deploy(stack(app("db", DATA)))
    home = get_homes(shop)["pg"]
    remove_stack(shop)
    shop.wait(2)
    shop.agents[home].disk.volumes.clear()
    report_volumes(shop, home)

    plan = shop.plan(stack(app("db", DATA)))

    assert list_hazards(plan) == [
        f"the volume pg on host-{home} was deleted, so its tasks cannot start"
    ]
    assert shop.deploy(stack(app("db", DATA))) is not DEPLOYED
    assert not any(agent.disk.volumes for agent in shop.agents.values())


@pytest.mark.slow_cases
@each_database
@pytest.mark.parametrize("defaults", StackDefaults)
def test_home_outlives_the_stack(shop, database, defaults) -> None:
    shop.deploy(stack(database(1, on="==host-w3")))
    homes = get_homes(shop)

    remove_stack(shop)
    assert shop.deploy(stack(database(2)), Defaults=defaults) is DEPLOYED

    assert (list_running_nodes(shop, "db"), get_homes(shop)) == (["w3"], homes)
    assert len(shop.agents["w3"].disk.volumes) == 1


@pytest.mark.parametrize(("image", "survivor"), [("v1", "database"), (BROKEN, "db")])
def test_renamed_database_gets_the_volume_after_the_old_one_has_stopped(
    shop, image, survivor
) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w3")))
    renamed = stack(app("database", DATA, image=image))
    assert "deploy with --prune" in shop.plan(renamed).Errors[0]

    shop.deploy(renamed, Prune=True)

    assert ([*shop.images], list_running_nodes(shop, survivor)) == ([survivor], ["w3"])


def test_rollback_of_a_renaming_has_one_writer(shop) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w3")))
    shop.deploy(stack(app("database", DATA)), Prune=True)

    assert shop.roll_back() is DEPLOYED

    assert ([*shop.images], list_running_nodes(shop, "db")) == (["db"], ["w3"])


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (app("db", volume("pg2")), "it gets the volume pg2 at /data, instead of the volume pg"),
        (app("db"), "it no longer mounts the volume pg on host-w1"),
        (app("db", volume("pg", "/srv")), "it mounts the volume pg on host-w1 at /srv instead"),
        (app("db", volume("pg", use="cache")), "it no longer stays with the volume pg on host-w1"),
        (app("db", DATA, labels={"skep.stateful": "false"}), "it no longer stays with the volume"),
        (app("web"), "it is removed, and leaves the volume pg on host-w1 behind"),
    ],
)  # fmt: skip
def test_plan_names_data_that_is_left_behind(shop, changed, expected) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w1")))

    hazards = list_hazards(shop.plan(stack(changed), Prune=True))

    assert [message[: len(expected)] for message in hazards] == [expected]
    assert list_hazards(shop.plan(stack(app("db", DATA, image="v2")))) == []


def test_plan_names_the_images_volume_that_a_named_one_replaces(shop) -> None:
    shop.deploy(stack(app("db", image="postgres")))

    plan = shop.plan(stack(app("db", volume("pg", "/var/lib/data/"), image="postgres")))

    name = next(iter(get_homes(shop)))
    assert [h.Remedy for h in plan.Hazards if h.Kind == "data"] == [
        f"to keep the data, mount a volume with `name: {name}`; it is not deleted"
    ]


def test_sharers_move_together_once_they_have_stopped(shop) -> None:
    shop.deploy(stack(app("web", UPLOADS, count=2), app("worker", UPLOADS, MEDIA)))
    home = get_homes(shop)["uploads"]
    target = next(node_id for node_id in NODES if node_id != home)
    with pytest.raises(ClaimInUse):
        shop.call(move_claim(shop.env, "uploads", target))
    change_node_spec(shop, home, Availability="drain")
    shop.wait(25)
    names = re.search("`skep volume release ([^`]+)`", get_pending_reason(shop, "web"))[1].split()

    report_volumes(shop, target, *names)
    shop.volume_nodes.clear()
    for name in names:
        shop.call(move_claim(shop.env, name, target))
        shop.wait(1)
    shop.wait(8)

    assert list_running_nodes(shop, "web") + list_running_nodes(shop, "worker") == [target] * 3


@pytest.mark.parametrize("defaults", StackDefaults)
def test_two_stateful_services_claim_one_volume_on_one_node(shop, defaults) -> None:
    labels = {"skep.stateful": "true"}

    shop.deploy(stack(*(app(name, MEDIA, labels=labels) for name in "ab")), Defaults=defaults)

    assert get_homes(shop).keys() == {"shop_a.1", "shop_b.1"}
    assert len({*get_homes(shop).values()}) == 1


def test_older_level_keeps_two_stateful_services_on_their_own_copies(shop) -> None:
    shop.set_level(CompatibilityLevel.V0_3)
    labels = {"skep.stateful": "true"}

    def deploy(image: str):
        services = (app(name, MEDIA, labels=labels, image=image) for name in "ab")
        return shop.deploy(stack(*services), Defaults=StackDefaults.V0_3)

    deploy("app:1")
    homes = get_homes(shop)

    assert (deploy("app:2"), get_homes(shop)) == (DEPLOYED, homes)
    assert len({*homes.values()}) == 2


def test_stateful_services_of_0_3_that_constraints_keep_apart_still_run(shop) -> None:
    labels = {"skep.stateful": "true"}
    apart = (app(name, MEDIA, labels=labels, on=f"==host-{name}") for name in ("w1", "w2"))

    assert shop.deploy(stack(*apart), Defaults=StackDefaults.V0_3) is DEPLOYED


def test_stack_with_the_older_defaults_makes_no_claims(shop) -> None:
    shop.volume_nodes = None

    shop.deploy(stack(app("db", DATA, image="postgres", count=3)), Defaults=StackDefaults.V0_3)

    assert (list_running_nodes(shop, "db"), get_homes(shop)) == ([*NODES], {})


def test_docker_is_warned_of_a_renamed_volume_and_of_a_renamed_service(shop) -> None:
    shop.deploy(stack(app("db", DATA, on="==host-w1")))
    shop.volume_nodes, stored = None, shop.get("db")

    created = shop.call(create_service(shop.env, app("database", DATA)))
    renamed = app("db", volume("pg2"))
    updated = shop.call(update_service(shop.env, stored.id, stored.meta.version_index, renamed))

    assert created.Warnings[0].startswith("it writes to the volume pg beside shop_db")
    assert "instead of the volume pg on host-w1" in " ".join(updated.Warnings)


@pytest.mark.parametrize("mount", [DATA, FOLDER], ids=["named", "folder"])
def test_plan_and_docker_warn_of_a_second_writer(shop, mount) -> None:
    shop.deploy(stack(app("db", mount)))
    shop.volume_nodes, stored, scaled = None, shop.get("db"), app("db", mount, count=2)

    (hazard,) = list_hazards(shop.plan(stack(scaled)))
    updated = shop.call(update_service(shop.env, stored.id, stored.meta.version_index, scaled))

    assert "destroys a database" in hazard
    assert hazard in " ".join(updated.Warnings)
    assert list_hazards(shop.plan(stack(app("db", mount, count=3)))) == []


def test_database_gets_no_second_replica_on_its_volume(shop) -> None:
    client = app("web", labels={"skep.depends_on": "db"})
    shop.deploy(stack(app("db", DATA), client))
    scaled = app("db", DATA, count=2)

    (error,) = shop.plan(stack(scaled, client)).Errors
    with pytest.raises(InvalidSpec, match="destroys a database"):
        shop.update("db", scaled)

    assert "skep.volume=shared" in error
    shared = app("db", volume("pg", use="shared"), count=2)
    assert shop.plan(stack(shared, client)).Errors == []


def test_service_that_was_scaled_down_may_return_to_its_count(shop) -> None:
    spec = stack(app("files", DATA, count=2), app("web", labels={"skep.depends_on": "files"}))
    shop.volume_nodes = None
    shop.deploy(spec)
    shop.update("files", app("files", DATA))

    plan = shop.plan(spec)

    assert (plan.Errors, plan.Hazards) == ([], [])


@pytest.mark.parametrize("mount", [UNNAMED, volume("uploads", use="shared")])
def test_replicas_with_their_own_or_a_shared_volume_are_no_hazard(shop, mount) -> None:
    shop.deploy(stack(app("db", mount)))

    assert list_hazards(shop.plan(stack(app("db", mount, count=2)))) == []


def test_deploy_names_an_unchanged_service_that_is_down(shop) -> None:
    spec = stack(app("db", DATA), app("idle", count=0))
    shop.deploy(spec)
    assert shop.start(spec).Hazards == []
    change_node_spec(shop, list_running_nodes(shop, "db")[0], Availability="drain")
    shop.wait(10)

    response = shop.start(spec)

    assert response.IsUnchanged
    assert [(h.Kind, h.Object) for h in response.Hazards] == [("downtime", "service shop_db")]


def test_plan_names_a_global_service_that_cannot_follow_a_volume(shop) -> None:
    plan = shop.plan(stack(app("db", DATA), app("agent", DATA, mode=GLOBAL)))

    assert list_hazards(plan)[0].startswith("it is global, so it gets the volume pg of shop_db")


def test_plan_names_a_node_that_does_not_keep_the_volumes_of_images(shop) -> None:
    def downgrade(node):
        engine = replace(node.description.Engine, EngineVersion="0.3.0")
        return replace(node, description=replace(node.description, Engine=engine))

    shop.call(shop.leader.change_node("w2", downgrade))

    assert list_hazards(shop.plan(stack(app("db"))))[0].startswith("an older Skep runs on host-w2:")
    assert list_hazards(shop.plan(stack(app("db", on="!=host-w2")))) == []


def test_volume_of_a_former_image_can_be_released_while_the_task_runs(shop) -> None:
    shop.deploy(stack(app("db", image="postgres")))
    (name,) = get_homes(shop)
    with pytest.raises(ClaimInUse):
        shop.release(name)
    shop.deploy(stack(app("db", image="v2")))
    tasks = live_tasks(shop.view, shop.get("db"))

    shop.release(name)
    shop.wait(2)

    assert (get_homes(shop), live_tasks(shop.view, shop.get("db"))) == ({}, tasks)


def test_node_can_claim_only_the_unnamed_volumes_of_its_own_slot(shop) -> None:
    shop.deploy(stack(app("db")))
    (task,) = live_tasks(shop.view, shop.get("db"))
    own, other = (build_anonymous_volume_name("shop_db", slot, "/data") for slot in (1, 2))
    status = replace(task.status, UnnamedVolumes=["pg", other, own])

    assert apply_report(task, task.node_id, status, 0).status.UnnamedVolumes == [own]


def test_homes_survive_a_new_leader(shop) -> None:
    shop.start(stack(app("web", UPLOADS, count=2), app("db", UPLOADS, image="postgres")))
    shop.replace_leader(1, from_snapshot=True)

    assert shop.settle() is DEPLOYED
    assert len({*get_homes(shop).values(), *list_running_nodes(shop, "web")}) == 1


@pytest.mark.parametrize(
    ("spec", "defaults", "is_guarded"),
    [
        (app("db", DATA), StackDefaults.V0_4, True),
        (app("db", DATA), StackDefaults.V0_3, False),
        (app("db", UPLOADS, count=2), StackDefaults.V0_4, False),
        (app("db", volume("pg", use="shared")), StackDefaults.V0_4, False),
        (app("db", volume("pg", ReadOnly=True)), StackDefaults.V0_4, False),
    ],
)
def test_only_a_sole_writer_is_guarded_against_containers(shop, spec, defaults, is_guarded) -> None:
    report_volumes(shop, "w1", "pg", "uploads", Writer="shop-db-1")
    errors = shop.plan(stack(spec), Defaults=defaults).Errors
    report_volumes(shop, "w1")
    shop.deploy(stack(spec), Defaults=defaults)

    labels = live_tasks(shop.view, shop.get("db"))[0].service_labels

    assert any("the container shop-db-1 outside" in error for error in errors) == is_guarded
    assert labels.get(EXCLUSIVE_LABEL) == ("pg" if is_guarded else None)


def test_container_on_a_volume_does_not_block_a_deploy_of_other_services(shop) -> None:
    shop.deploy(stack(app("db", DATA), app("web")))
    report_volumes(shop, get_homes(shop)["pg"], Writer="debug")

    assert shop.deploy(stack(app("db", DATA), app("web", image="v2"))) is DEPLOYED

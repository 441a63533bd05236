"""The restore of one volume, under the leader's real loops."""

from __future__ import annotations

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import CheckInstall, FetchSnapshot
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import GlobalService, ServiceMode
from skep.process.times import to_api_time
from tests.stateful.specs import with_container
from tests.unit.manager.access.admission.harness import mount
from tests.unit.manager.data.restores.world import FETCH_S, find_other
from tests.unit.manager.orchestrator.claims.world import app, get_homes, list_running_nodes, volume

PG, LOGS = volume("shop_pg"), volume("shop_logs", "/logs")


@pytest.fixture
def home(world):
    world.back_up("shop_pg")
    return world.run(app("db", PG))


def test_existing_volume_needs_replace(world, home) -> None:
    with pytest.raises(Conflict, match=f"shop_pg exists on host-{home}: add --replace"):
        world.start_restore("shop_pg")


def test_dry_run_gives_the_age_and_changes_nothing(world, home) -> None:
    plan = world.start_restore("shop_pg", Replace=True, DryRun=True)

    assert (plan.OperationID, plan.Node, plan.Services) == ("", f"host-{home}", ["shop_db"])
    assert plan.Volumes[0].Snapshot.AgeSeconds // 3600 == 1
    assert [*world.view.volume_operations] == []


def test_secret_that_is_newer_than_the_snapshot_gets_a_warning(world) -> None:
    world.back_up("shop_pg")
    world.call(create_object(world.env, SECRET, SecretSpec(Name="password", Data=b"new")))
    world.run(app("db", PG, secrets=("password",)))

    (warning,) = world.start_restore("shop_pg", Replace=True, DryRun=True).Warnings

    assert warning.startswith("the snapshot of shop_pg is older than the secret password")


def test_service_runs_during_the_fetch_and_old_data_is_kept(world, home) -> None:
    before = world.list_task_ids("db")
    plan = world.start_restore("shop_pg", Replace=True)
    world.wait(FETCH_S - 1)
    assert (world.list_task_ids("db"), list_running_nodes(world, "db")) == (before, [home])

    assert world.finish(plan).phase is Phase.COMPLETED
    assert world.read(home) == {"shop_pg": "backup", "shop_pg.replaced": "live"}
    assert list_running_nodes(world, "db") == [home]


def test_only_the_services_that_mount_the_volume_stop(world) -> None:
    world.back_up("shop_pg")
    world.run(app("db", PG, LOGS), app("reader", PG), app("shipper", LOGS))
    before = {name: world.list_task_ids(name) for name in ("db", "reader", "shipper")}

    world.restore("shop_pg", Replace=True)

    assert [name for name, ids in before.items() if world.list_task_ids(name) == ids] == ["shipper"]


@pytest.mark.parametrize("step", [FetchSnapshot, CheckInstall])
def test_failure_leaves_the_data_and_the_task(world, home, step) -> None:
    before = world.list_task_ids("db")
    world.nodes.errors[step] = "no space left"

    operation = world.restore("shop_pg", Replace=True)

    assert (operation.phase, operation.message) == (Phase.FAILED, f"host-{home}: no space left")
    assert (world.read(home), world.list_task_ids("db")) == ({"shop_pg": "live"}, before)


def test_restore_on_another_node_takes_the_service_along(world, home) -> None:
    other = find_other(home)

    world.restore("shop_pg", Replace=True, Node=other)

    assert (list_running_nodes(world, "db"), world.read(other)) == ([other], {"shop_pg": "backup"})
    assert world.read(home) == {"shop_pg.replaced": "live"}


def test_kept_copy_comes_back_with_its_service(world, home) -> None:
    other = find_other(home)
    world.restore("shop_pg", Replace=True, Node=other)
    (copy,) = world.agents[home].disk.volumes

    world.restore("shop_pg", Copy=copy, Replace=True)

    assert (list_running_nodes(world, "db"), world.read(home)) == ([home], {"shop_pg": "live"})
    assert world.read(other) == {"shop_pg.replaced": "backup"}


def test_deleted_volume_needs_no_replace(world, home) -> None:
    world.agents[home].kill_all()
    world.agents[home].disk.volumes.clear()
    world.report_all()
    world.wait(30)

    assert world.restore("shop_pg").phase is Phase.COMPLETED
    assert (list_running_nodes(world, "db"), world.read(home)) == ([home], {"shop_pg": "backup"})


def test_volume_under_a_new_name_is_the_home_of_a_later_service(world, home) -> None:
    before, other = world.list_task_ids("db"), find_other(home)

    operation = world.restore("shop_pg", As="staging_pg", Node=other)
    world.create("root", "staging_db", mount("volume", "staging_pg"))
    world.wait(3)

    (task,) = world.view.tasks.by(service=world.find("staging_db").id)
    assert (operation.owner, task.node_id) == ("staging", other)
    assert (world.read(other), world.list_task_ids("db")) == ({"staging_pg": "backup"}, before)


def test_new_volumes_of_one_stack_get_one_node(world, home) -> None:
    world.back_up("shop_logs")

    first = world.restore("shop_pg", As="staging_pg", Node=home)

    assert world.restore("shop_logs", As="staging_logs").target_node_id == first.target_node_id


def test_failed_restore_of_a_new_volume_leaves_no_claim(world, home) -> None:
    world.nodes.errors[FetchSnapshot] = "the data is damaged"

    world.restore("shop_pg", As="staging_pg")

    assert get_homes(world) == {"shop_pg": home}


def test_volume_without_a_home_gets_one(world) -> None:
    world.back_up("shop_pg")
    node_id = world.run(app("db", PG), Defaults=StackDefaults.V0_3)

    world.restore("shop_pg", Replace=True)

    assert (get_homes(world), world.read(node_id)["shop_pg"]) == ({"shop_pg": node_id}, "backup")


def test_volumes_of_one_service_are_not_split(world) -> None:
    world.back_up("shop_pg")
    home = world.run(app("db", PG, LOGS))

    with pytest.raises(Conflict, match=r"also need shop_logs.*`skep volume move`"):
        world.start_restore("shop_pg", Replace=True, Node=find_other(home))
    world.lose(home)
    with pytest.raises(Conflict, match=f"`skep node recover host-{home}`"):
        world.start_restore("shop_pg", Replace=True)


def test_node_must_meet_the_constraints(world) -> None:
    world.back_up("shop_pg")
    world.run(app("db", PG, on="==host-w1"))

    with pytest.raises(Conflict, match="host-w2 does not meet the constraints of shop_db"):
        world.start_restore("shop_pg", Replace=True, Node="w2")


def test_volume_of_a_global_service_is_refused(world, home) -> None:
    world.run(app("db", PG), app("agent", PG, mode=ServiceMode(Global=GlobalService())))

    with pytest.raises(Conflict, match="shop_agent mounts shop_pg without a home"):
        world.start_restore("shop_pg", Replace=True)


def test_second_restore_of_a_volume_is_refused(world, home) -> None:
    world.start_restore("shop_pg", Replace=True)

    with pytest.raises(Conflict, match="the restore of shop_pg is in progress"):
        world.start_restore("shop_pg", Replace=True)


@pytest.mark.parametrize(
    ("fields", "error", "message"),
    [
        ({"As": "../etc"}, InvalidArgument, "is not a volume's name"),
        ({"At": "yesterday"}, InvalidArgument, "is not a time"),
        ({"At": "2026-01-01T00:00:00Z", "Snapshot": "ab"}, InvalidArgument, "only one of"),
        ({"Snapshot": "--latest"}, InvalidArgument, "is not an id"),
        ({"Raw": True}, InvalidArgument, "add --as NAME"),
        ({"Raw": True, "As": "file"}, InvalidArgument, "holds files, not a dump"),
        ({"Copy": "shop_pg.moved-1"}, NotFound, "no node keeps a copy"),
        ({"Repository": "typo"}, NotFound, "typo does not exist"),
        ({"Node": "typo"}, NotFound, "typo"),
    ],
)
def test_bad_request_is_refused(world, home, fields, error, message) -> None:
    with pytest.raises(error, match=message):
        world.start_restore("shop_pg", **fields)


@pytest.mark.parametrize(("target", "is_warned"), [("/var/lib/mysql", True), ("/uploads", False)])
def test_newer_secret_of_a_databases_client_gets_a_warning(world, target, is_warned) -> None:
    world.back_up("shop_pg")
    world.call(create_object(world.env, SECRET, SecretSpec(Name="url", Data=b"new")))
    world.run(app("db", volume("shop_pg", target)), app("web", secrets=("url",)))

    warnings = world.start_restore("shop_pg", Replace=True, DryRun=True).Warnings

    expected = [False, True] if is_warned else []  # the first warning names the client itself
    assert ["older than the secret url" in warning for warning in warnings] == expected


@pytest.mark.parametrize(("target", "is_warned"), [("/var/lib/mysql", True), ("/uploads", False)])
def test_restore_of_a_database_names_its_running_clients(world, target, is_warned) -> None:
    world.back_up("shop_pg")
    queue = app("queue", labels={"skep.database": "redis"})
    world.run(app("db", volume("shop_pg", target)), app("web"), app("idle", count=0), queue)

    plan = world.start_restore("shop_pg", Replace=True, DryRun=True)

    warning = (
        "the restore does not restart the database's clients, which can fail on cached data: "
        "afterwards, run `docker service update --detach --force shop_web`"
    )
    assert [text for text in plan.Warnings if "clients" in text] == [warning] * is_warned


def test_restore_says_which_client_restarts_in_a_rollout(world) -> None:
    world.back_up("shop_pg")
    web = app("web", labels={"skep.rollout.strategy": "canary"})
    world.run(app("db", volume("shop_pg", "/var/lib/mysql")), web, app("worker"))

    plan = world.start_restore("shop_pg", Replace=True, DryRun=True)

    [warning] = [text for text in plan.Warnings if "rollout" in text]
    assert warning.endswith("run `skep rollout promote shop_web`")


def test_copy_of_a_password_that_the_recipe_sets_gets_no_warning(world) -> None:
    world.back_up("shop_pg")
    secrets = {"root": b"t0psecret", "url": b"mysql://root:t0psecret@db/shop", "key": b"other"}
    secrets["env"] = b"DB_PASSWORD=t0psecret\nADMIN_PASSWORD=another\n"
    for name, data in secrets.items():
        world.call(create_object(world.env, SECRET, SecretSpec(Name=name, Data=data)))
    rows, labels = volume("shop_pg", "/var/lib/mysql"), {"skep.database": "mariadb"}
    db = app("db", rows, secrets=("root",), labels=labels)
    db = with_container(db, Env=["MARIADB_ROOT_PASSWORD_FILE=/run/secrets/root"])
    world.run(
        db, app("web", secrets=("url", "key", "env"), labels={"skep.secrets.env-file": "env"})
    )

    warnings = world.start_restore("shop_pg", Replace=True, DryRun=True).Warnings

    assert "older than the secrets env, key:" in warnings[-1]


@pytest.mark.parametrize("is_warned", [False, True])
def test_env_file_gets_a_warning_only_for_a_change_beyond_the_password(world, is_warned) -> None:
    settings = b"DB_PASSWORD=t0psecret\nTOKEN=t0ken\n"
    for name, data in {"root": b"t0psecret", "env": settings}.items():
        world.call(create_object(world.env, SECRET, SecretSpec(Name=name, Data=data)))
    rows, labels = volume("shop_pg", "/var/lib/mysql"), {"skep.database": "mariadb"}
    db = app("db", rows, secrets=("root",), labels=labels)
    db = with_container(db, Env=["MARIADB_ROOT_PASSWORD_FILE=/run/secrets/root"])
    world.run(db, app("web", secrets=("env",), labels={"skep.secrets.env-file": "env"}))
    world.back_up("shop_pg", Time=to_api_time(world.env.store.now_ns()))
    world.wait(5)
    change = ("env", settings.replace(b"t0ken", b"other")) if is_warned else ("root", b"n3wsecret")
    world.call(rotate_secret_or_config(world.env, SECRET, *change, SYSTEM))
    world.wait(60)

    warnings = world.start_restore("shop_pg", Replace=True, DryRun=True).Warnings

    assert any("older than the secret env" in text for text in warnings) is is_warned


def test_password_that_the_recipe_sets_gets_no_warning(world) -> None:
    world.back_up("shop_pg")
    for name in ("root", "other"):
        world.call(create_object(world.env, SECRET, SecretSpec(Name=name, Data=b"new")))
    rows, labels = volume("shop_pg", "/var/lib/mysql"), {"skep.database": "mariadb"}
    db = app("db", rows, secrets=("root", "other"), labels=labels)
    world.run(with_container(db, Env=["MARIADB_ROOT_PASSWORD_FILE=/run/secrets/root"]))

    (warning,) = world.start_restore("shop_pg", Replace=True, DryRun=True).Warnings

    assert "older than the secret other:" in warning

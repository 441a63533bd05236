"""Which volumes the backup labels of a service cover, and which labels a deploy refuses."""

import pytest
from msgspec.structs import replace

from manager.services.core.backup_settings import find_backup_settings, list_backup_settings
from manager.services.create import create_service
from manager.services.update import update_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import DeployState
from tests.stateful.invariants import live_tasks
from tests.unit.manager.data.backups.world import backup, volume
from tests.unit.manager.orchestrator.claims import world
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

DAILY = backup(schedule="@daily")
DUMP = {"dump": "pg_dump", "load": "psql"}


def test_labels_of_a_service_cover_the_volumes_that_it_writes_to(shop):
    mounts = (
        Mount(Type="volume", Source="external", Target="/e"),
        Mount(Type="volume", Target="/data"),
        volume("own", "/o", schedule="off"),
        replace(volume("read", "/r"), ReadOnly=True),
        world.volume("tmp", "/t", use="cache"),
    )
    shop.deploy(stack(app("db", *mounts, labels=DAILY)))

    schedules = {
        s.volume: s.schedule and s.schedule.cron for s in list_backup_settings(shop.view).values()
    }

    assert schedules == {
        "external": "0 0 * * *",
        "shop_db.1.data-bd47413b": "0 0 * * *",
        "own": None,
    }


def test_labels_of_a_volume_a_service_and_the_swarm_combine(shop):
    shop.label_swarm(keep="daily=3", timezone="Europe/Berlin")
    rows = volume("pg", schedule="0 3 * * *")
    shop.deploy(stack(app("admin", rows), app("db", rows, labels=backup(**DUMP))))

    settings = find_backup_settings(shop.view, "pg", "shop")

    assert (settings.service_name, settings.dump, settings.target) == (
        "shop_db",
        "pg_dump",
        "/data",
    )
    assert (settings.retention.daily, settings.schedule.zone) == (3, "Europe/Berlin")


def test_commands_of_a_volume_run_in_a_service_that_writes_to_it(shop):
    rows = volume("pg", **DUMP)
    reader = app("b", replace(rows, ReadOnly=True))
    shop.deploy(stack(app("a", rows, mode=job(1)), reader, app("db", rows)))

    assert find_backup_settings(shop.view, "pg", "shop").service_name == "shop_db"


@pytest.mark.parametrize(
    ("services", "error"),
    [
        (
            [app("db", volume("pg", schedule="61 * * * *"))],
            "the volume at /data: label skep.backup.schedule",
        ),
        ([app("db", volume("pg"), labels=backup(schedule="daily"))], "write minute, hour"),
        ([app("db", volume("pg", shedule="@daily"))], "write skep.backup.schedule"),
        ([app("db", volume("pg", keep="daily=0"))], "write rules such as"),
        ([app("db", volume("pg", timezone="Mars"))], "no time zone 'Mars'"),
        ([app("db", volume("pg", repository="typo"))], "secret not found: typo"),
        ([app("db", volume("pg", dump="pg_dump"))], "needs skep.backup.load"),
        ([app("db", volume("pg", dump=" ", load="psql"))], "write a shell command"),
        ([app("db", volume("pg", stop="true", before="sync"))], "leaves no task"),
        ([app("db", volume("pg-{{.Node.ID}}"), labels=DAILY)], "each task or node has another"),
        (
            [app("db", volume("a"), volume("b", "/b"), labels=backup(**DUMP))],
            "covers only one volume",
        ),
        (
            [app("a", volume("pg", keep="3")), app("b", volume("pg", keep="4"))],
            "shop_a and shop_b give the label skep.backup.keep different values",
        ),
    ],
)
def test_plan_refuses_labels_that_cannot_work(shop, services, error):
    [message] = shop.plan(stack(*services)).Errors

    assert error in message


def test_schedule_needs_a_repository(shop):
    shop.label_swarm(repository="")

    with pytest.raises(InvalidSpec, match="its backups need a repository"):
        shop.call(create_service(shop.env, app("db", volume("pg"), labels=DAILY)))


@pytest.mark.parametrize(
    ("service", "warning"),
    [
        (app("db", volume("pg"), image="postgres:17", labels=DAILY), "may be unusable"),
        (app("db", volume("pg", "/var/lib/mysql"), labels=DAILY), "may be unusable"),
        (
            app(
                "db",
                volume("pg-{{.Node.ID}}"),
                volume("pg", "/data/db"),
                labels=backup(schedule="off"),
            ),
            None,
        ),
        (app("db", labels=DAILY), "writes to no volume"),
        (
            app("db", volume("pg"), Mount(Type="bind", Source="/srv/a", Target="/a"), labels=DAILY),
            "the folder /srv/a is not backed up",
        ),
        (app("db", volume("pg", stop="true"), image="postgres:17", labels=DAILY), None),
        (app("db", volume("pg"), image="acme/postgres-admin", labels=DAILY), None),
    ],
)
def test_plan_warns_of_backups_that_miss_data(shop, service, warning):
    plan = shop.plan(stack(service))

    assert plan.Errors == []
    assert [warning in text for text in plan.Warnings] == ([True] if warning else [])


def test_docker_may_change_a_shared_volumes_label_one_service_at_a_time(shop):
    shop.deploy(stack(*(app(name, volume("pg", keep="3")) for name in "ab")))

    def update(name):
        version, spec = shop.get(name).meta.version_index, app(name, volume("pg", keep="4"))
        return shop.call(update_service(shop.env, f"shop_{name}", version, spec)).Warnings or []

    assert ["different values" in warning for warning in update("a")] == [True]
    assert update("b") == []


def test_plan_warns_of_a_repository_outside_the_stacks_scope(shop):
    shop.add_repository("offsite")

    [warning] = shop.plan(stack(app("db", volume("pg", repository="offsite")))).Warnings

    assert warning.startswith("volume pg: its backups will fail: the stack shop lacks the right")


def test_changed_label_of_a_volume_replaces_no_task(shop):
    def release(**values):
        return stack(app("web", volume("files", **values)))

    shop.deploy(release())
    task_ids = [task.id for task in live_tasks(shop.view, shop.get("web"))]

    plan = shop.plan(release(schedule="@daily"))
    state = shop.deploy(release(schedule="@daily"))

    assert (plan.Hazards, plan.Changes[0].Tasks.Replaced, state) == ([], 0, DeployState.DEPLOYED)
    assert [task.id for task in live_tasks(shop.view, shop.get("web"))] == task_ids
    assert shop.record("files").schedule == "0 0 * * *"

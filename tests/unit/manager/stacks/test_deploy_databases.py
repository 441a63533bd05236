"""A declared database gets backups, one writer, and a new password before its clients do."""

import shlex
from collections import Counter

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.credentials import check_credentials
from manager.secrets.kinds import SECRET
from manager.secrets.queries import inspect_rotation
from manager.secrets.rollback import roll_back_secret_or_config
from manager.services.core.backup_settings import (
    find_backup_settings,
    list_backup_settings,
    select_settings,
)
from manager.services.create import create_service
from manager.services.update import roll_back_service
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.configs import ConfigReference, ConfigSpec
from skep.api.types.containers import VolumeOptions
from skep.api.types.deploys.contents import RotationState as R
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.secrets import FileTarget
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import PASSWORD_PENDING, PASSWORD_REFUSED, TaskState
from skep.process.times import MINUTE_NS
from tests.stateful.gateway import send_requests
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.databases import (
    FOLDER,
    ROWS,
    database,
    deploy_slow_database,
    list_keys,
    list_states,
    refuse_password,
    release,
    rotate,
)
from tests.unit.manager.stacks.harness import BROKEN, CANARY, stack
from tests.unit.manager.stacks.releases import WATCHED, report_errors

OFFICIAL = ImageSettings(Entrypoint=("docker-entrypoint.sh",), Cmd=("postgres",))
WRAPPED = replace(OFFICIAL, Entrypoint=("/wrapper.sh",))


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "options", [{}, {"client_labels": CANARY}, {"labels": {"skep.secrets.change-mode": "none"}}]
)
def test_clients_get_a_rotated_password_after_the_server(shop, options):
    deploy_slow_database(shop, release(b"old", **options))

    assert rotate(shop, b"new").Warnings == []

    shop.wait(40)
    assert (list_keys(shop, "web"), list_states(shop)) == ([b"old"], [R.UPDATING] * 2)
    shop.wait(30)
    assert (list_keys(shop, "web"), list_states(shop)) == ([b"new"], [R.DONE] * 2)


@pytest.mark.slow_cases
@pytest.mark.parametrize("mode", [{}, {"skep.secrets.change-mode": "none"}])
@pytest.mark.parametrize("strategy", [{}, CANARY])
def test_clients_wait_for_the_server_in_a_rollout_and_in_a_reload(shop, mode, strategy):
    deploy_slow_database(shop, release(b"old", client_labels=mode | strategy))
    shop.start(release(b"old", client_labels=mode | strategy, Image="v2"))
    shop.wait(30)
    tasks = live_tasks(shop.view, shop.get("web"))
    count, stable = len(tasks), min(tasks, key=lambda task: task.running_ns)

    rotate(shop, b"new")

    shop.wait(15)
    assert list_keys(shop, "web") == [b"old"] * count
    shop.crash("web", stable.spec)
    shop.wait(25)
    assert list_keys(shop, "web") == [b"old"] * count
    shop.wait(40)
    assert list_keys(shop, "web") == [b"new"] * count


@pytest.mark.parametrize(
    ("symptom", "state"),
    [("errors", S.PAUSED), ("crash", S.PAUSED), ("lasting errors", S.ROLLED_BACK)],
)
def test_canary_is_not_blamed_while_it_waits_for_a_new_password(shop, symptom, state):
    labels, sent = CANARY | {"skep.http.port": "80", "skep.http.host": "shop.test"}, Counter()
    for image in ("v1", "v2"):
        db, web = (spec := release(b"old", client_labels=labels, Image=image)).Services
        shop.deploy(replace(spec, Services=[db, replace(web, Mode=replicas(6))]))
    canary = shop.get("web").spec.TaskTemplate
    for agent in shop.agents.values():
        agent.start_times_s["v2"] = 40

    rotate(shop, b"new")
    shop.wait(15)
    assert (list_keys(shop, "db"), b"old" in list_keys(shop, "web")) == ([b"new"], True)
    if symptom == "crash":
        shop.crash("web", canary, slot=2)  # which has no replacement yet
    for _ in range(150):
        is_waiting = any(task.spec == canary for task in live_tasks(shop.view, shop.get("web")))
        is_failing = symptom == "lasting errors" or (symptom == "errors" and is_waiting)
        send_requests(shop, {"v2"} if is_failing else set(), sent)
        shop.wait(1)

    assert shop.settle() is state


def test_refused_rotation_halts_and_clients_keep_the_valid_password(shop):
    deploy_slow_database(shop, release(b"old"))
    rotate(shop, b"new")

    refuse_password(shop)
    shop.crash("web")
    shop.wait(15)

    assert (list_keys(shop, "web"), list_states(shop)) == ([b"old"], [R.HALTED] * 2)
    assert list_locked_out(shop) == []
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(70)
    assert (list_keys(shop, "db"), list_states(shop)) == ([b"old"], [R.DONE] * 2)


def test_settings_that_end_the_password_count_as_refused_and_as_an_error(shop):
    db = with_container(database(secrets=("shop_key",)), Env=["POSTGRES_PASSWORD=fixed"])
    deploy_slow_database(shop, stack(db, key=b"old settings"))
    rotate(shop, b"new settings")

    refuse_password(shop)

    status = inspect_rotation(shop.view, SECRET, "shop_key", shop.env.store.now_ns())
    assert [(service.State, service.IsRefused) for service in status.Services] == [(R.HALTED, True)]
    assert [finding.Level for finding in check_credentials(shop.view, shop.get("db"))] == ["error"]


def list_locked_out(shop):
    status = inspect_rotation(shop.view, SECRET, "shop_key", shop.env.store.now_ns())
    return [service.Service for service in status.Services if service.IsLockedOut]


@pytest.mark.slow_cases
@pytest.mark.parametrize("action", ["pause", "rollback", "continue"])
def test_client_that_cannot_start_is_locked_out_until_the_secret_is_rolled_back(shop, action):
    db, web = release(b"old").Services
    web = replace(web, UpdateConfig=UpdateConfig(Parallelism=1, FailureAction=action))
    shop.deploy(stack(db, web, key=b"old"))
    for agent in shop.agents.values():
        agent.missing_images.add(web.TaskTemplate.ContainerSpec.Image)

    rotate(shop, b"new")
    assert list_locked_out(shop) == []
    shop.wait(120)

    assert (list_keys(shop, "db"), list_keys(shop, "web")) == ([b"new"], [b"old"])
    assert list_locked_out(shop) == ["shop_web"]
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(60)
    assert (list_keys(shop, "db"), list_keys(shop, "web")) == ([b"old"], [b"old"])
    assert (list_locked_out(shop), list_states(shop)) == ([], [R.DONE] * 2)


@pytest.mark.parametrize(("later_errors_s", "state"), [(0, S.DEPLOYED), (40, S.ROLLED_BACK)])
def test_gap_of_a_rotation_does_not_count_against_a_watched_release(shop, later_errors_s, state):
    for image in ("v1", "v2"):
        db, web = release(b"old", client_labels=WATCHED, Image=image).Services
        web = replace(web, UpdateConfig=UpdateConfig(Parallelism=1, Order="start-first"))
        shop.deploy(stack(db, web, key=b"old"))
    for agent in shop.agents.values():
        agent.start_times_s["v2"] = 40
    started_ns = shop.clock.now_ns()

    rotate(shop, b"new")
    while list_keys(shop, "web") != [b"new"]:
        assert shop.clock.now_ns() < started_ns + 5 * MINUTE_NS, "the rotation does not end"
        report_errors(shop, 1, started_ns=started_ns)
    report_errors(shop, later_errors_s, started_ns=started_ns)
    shop.wait(100)

    assert shop.revision.State is state


def release_with(kind, variable, key=b"old", count=1, image="v1", **fields):
    db = database(kind, secrets=("shop_key",), count=count)
    db = with_container(db, Env=[f"{variable}_FILE=/run/secrets/shop_key"], **fields)
    return stack(db, app("web", secrets=("shop_key",), image=image), key=key)


MONGO = ("mongodb", "MONGO_INITDB_ROOT_PASSWORD")


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "spec",
    [
        release_with("mysql", "MYSQL_ROOT_PASSWORD", Command=["own"]),
        release_with("mariadb", "MARIADB_PASSWORD", Args=["sh", "-c", "mariadbd"]),
        release_with(*MONGO),
        release_with("redis", "REDISCLI_AUTH"),
    ],
)
def test_rotation_needs_a_login_even_if_the_recipe_sets_no_password(shop, spec):
    deploy_slow_database(shop, spec)
    rotate(shop, b"new")

    refuse_password(shop)
    shop.wait(60)

    assert (list_keys(shop, "web"), list_states(shop)) == ([b"old"], [R.HALTED] * 2)
    db, _ = inspect_rotation(shop.view, SECRET, "shop_key", shop.env.store.now_ns()).Services
    assert (db.IsRefused, db.IsPending) == (True, True)  # a repeated command fails too


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        (release_with("mariadb", "MARIADB_ROOT_PASSWORD_HASH"), "with MARIADB_ROOT_PASSWORD_HASH"),
        (release_with(*MONGO, Args=["--tlsMode=requireTLS"]), "it has --tls"),
        (release_with(*MONGO, count=0), "scaled to 0"),
        (release_with("redis", "REDISCLI_AUTH", Args=["sh", "-c", "a --tls-port 1"]), "--tls-port"),
        (release_with("postgres", "OWN", Command=["own"]), "POSTGRES_PASSWORD_FILE"),
    ],
)
def test_rotation_that_no_login_can_check_is_refused(shop, spec, reason):
    shop.deploy(spec)

    with pytest.raises(InvalidSpec, match=reason):
        rotate(shop, b"new")


@pytest.mark.parametrize(
    ("kind", "key"), [("redis", b"new"), ("sqlite", b"new"), ("postgres", b"a\ncertificate\n")]
)
def test_secret_that_is_no_stored_password_rotates_under_any_entrypoint(shop, kind, key):
    shop.deploy(release_with(kind, "OWN", Command=["own"]))

    rotate(shop, key)

    shop.wait(30)
    assert list_states(shop) == [R.DONE] * 2


def test_refused_password_rolls_its_deploy_back(shop):
    deploy_slow_database(shop, release(b"old"))
    shop.start(release(b"new"))

    refuse_password(shop)

    assert shop.settle() is S.ROLLED_BACK
    assert list_keys(shop, "db") + list_keys(shop, "web") == [b"old"] * 2


@pytest.mark.parametrize(
    ("image", "state", "key"), [("v2", S.DEPLOYED, b"new"), (BROKEN, S.ROLLED_BACK, b"old")]
)
def test_deploy_leaves_the_server_and_its_clients_with_one_password(shop, image, state, key):
    shop.deploy(release(b"old"))

    assert shop.deploy(release(b"new", Image=image)) is state
    assert list_keys(shop, "db") + list_keys(shop, "web") == [key] * 2


def test_other_variable_of_a_shared_env_file_keeps_its_canary(shop):
    labels = {"skep.secrets.env-file": "shop_key"}
    web = app("web", secrets=("shop_key",), labels=CANARY)
    shop.deploy(
        stack(database(labels=labels, secrets=("shop_key",)), web, key=b"POSTGRES_PASSWORD=a")
    )

    assert not rotate(shop, b"POSTGRES_PASSWORD=a\nDEBUG=1").Warnings
    shop.wait(30)
    assert list_states(shop) == [R.DONE, R.PAUSED]


@pytest.mark.parametrize("name", ["db", "web"])
@pytest.mark.parametrize(
    ("level", "key"), [(CompatibilityLevel.V0_6, b"new"), (CompatibilityLevel.V0_5, b"old")]
)
def test_rollback_of_one_service_keeps_a_rotated_password(shop, name, level, key):
    shop.set_level(level)
    shop.deploy(release(b"old"))
    rotate(shop, b"new")
    shop.wait(60)
    service = shop.get(name)

    response = shop.call(roll_back_service(shop.env, service.id, service.meta.version_index))
    shop.wait(60)

    [reference] = shop.get(name).spec.TaskTemplate.ContainerSpec.Secrets
    assert shop.view.secrets.require(reference.SecretID).spec.Data == key
    if key == b"new":
        assert "secret shop_key was not rolled back" in response.Warnings[0]
        assert {*list_keys(shop, "db"), *list_keys(shop, "web")} == {b"new"}
        assert shop.get(name).update_status.State == "rollback_completed"


@pytest.mark.parametrize("key", [b"\n", b"a\0b", b"\xff"])
def test_password_that_no_server_can_take_is_refused(shop, key):
    shop.deploy(release(b"old"))

    with pytest.raises(InvalidSpec, match="POSTGRES_PASSWORD of the database"):
        rotate(shop, key)


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        (release_with(*MONGO), release_with(*MONGO, b"new"), "in the database first"),
        (release(b"old", kind="", Secrets=[]), release(b"old", Secrets=[]), "manual change"),
        (release(b"old"), release(b"new", Env=["URL=pg://postgres:old@db"]), "variable URL"),
        (release(b"old"), release(b"new", client_labels=CANARY), "--skip-canary"),
    ],
)
def test_deploy_that_could_lock_clients_out_stops(shop, before, after, text):
    shop.deploy(before)

    [hazard] = [hazard for hazard in shop.plan(after).Hazards if hazard.Name]

    assert text in hazard.Message + hazard.Remedy


DUMPS = {"dump", "load", "query"}
SUBPATH = volume("rows", FOLDER, VolumeOptions=VolumeOptions(Subpath="a"))


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (database(), DUMPS),
        (database(mount=volume("rows", "/var/lib/postgresql")), DUMPS),
        (database(labels={"skep.backup.after": "true"}), DUMPS),
        (database(labels={"skep.backup.stop": "true"}), {"stops", "load", "query"}),
        (database(mount=SUBPATH), {"stops", "load"}),
        (with_container(database(), Args=["sh", "-c", "postgres"]), {"stops", "load"}),
        (database("sqlite"), {"stops"}),
        (database("sqlite", labels={"skep.database.path": f"{FOLDER}/a.db"}), DUMPS),
        (database("none"), set()),
        (database(""), set()),
    ],
)
def test_recipe_chooses_a_method_that_keeps_all_data(shop, spec, expected):
    shop.deploy(stack(spec))

    labelled = list_backup_settings(shop.view)
    rows, files = (select_settings(shop.view, labelled, name, "shop") for name in ("rows", "files"))

    assert {name for name in (*DUMPS, "stops") if getattr(rows, name)} == expected
    assert (files.dump, files.is_backed_up_with(rows)) == ("", True)


def test_recipe_alone_brings_no_retention(shop):
    shop.deploy(stack(database()))

    assert list_backup_settings(shop.view) == {}


@pytest.mark.parametrize("labels", [{}, {"skep.backup.keep": "daily=3"}])
def test_only_a_volume_with_backup_labels_warns_of_a_split_set(shop, labels):
    rows = volume("rows", FOLDER, VolumeOptions=VolumeOptions(Subpath="a", Labels=labels))

    warnings = shop.plan(stack(database(mount=rows))).Warnings

    assert ("not backed up together" in str(warnings)) == bool(labels)


@pytest.mark.parametrize(
    ("target", "schedule", "is_refused"),
    [(FOLDER, "0 3 * * *", False), ("/rows", "0 3 * * *", True), ("/rows", "off", False)],
)
def test_group_gets_no_schedule_that_needs_the_stop_of_a_recipe(shop, target, schedule, is_refused):
    labels = {
        "skep.database": "postgres",
        "skep.stateful": "true",
        "skep.replication.primary": "is-primary",
        "skep.backup.schedule": schedule,
    }
    group = app("db", volume("rows-{{.Task.Slot}}", target), count=3, labels=labels)

    errors = shop.plan(stack(group)).Errors

    assert (f"since it mounts no volume at {FOLDER}" in str(errors)) == is_refused


@pytest.mark.parametrize(
    ("image", "text"),
    [
        (None, "its image cannot be read yet"),
        (OFFICIAL, "backups as dumps"),
        (WRAPPED, "a stop for each backup (since its command or entrypoint is more"),
    ],
)
def test_plan_fits_the_recipe_to_the_image(shop, image, text):
    plan = shop.plan(stack(database()), Images={"shop_db": image} if image else {})

    assert text in next(note.Message for note in plan.Notes if note.Kind == "database")


@pytest.mark.parametrize(("level", "stops"), [("0.6.0", True), ("0.5.0", False)])
def test_reported_entrypoint_turns_the_dump_into_a_stop_or_a_warning(shop, level, stops):
    shop.set_level(CompatibilityLevel(level))
    shop.deploy(stack(database()))

    def report(tx):
        for task in [*tx.tasks]:
            tx.tasks.update(replace(task, status=replace(task.status, Image=WRAPPED)))

    shop.call(shop.env.store.update(report))

    settings = find_backup_settings(shop.view, ROWS.Source, "shop")
    assert (settings.stops, bool(settings.dump)) == (stops, not stops)
    plan = shop.plan(stack(database(labels={"skep.backup.schedule": "off"})))
    assert ("its dumps may not load" in str(plan.Warnings)) != stops


def test_plan_shows_only_the_parts_that_the_user_has_not_replaced(shop):
    own = VolumeOptions(Labels={"skep.backup.dump": "a", "skep.backup.load": "b"})
    spec = database(mount=replace(ROWS, VolumeOptions=own), labels={"skep.move.flush": "c"})

    plan = shop.plan(stack(spec), Images={spec.Name: OFFICIAL})

    assert [note.Message for note in plan.Notes if note.Kind == "database"] == [
        "the recipe for PostgreSQL provides one writer, a health check, a query for trial "
        "restores, password changes in the server"
    ]


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        (database("redis", volume("rows"), count=2), "destroys a database"),
        (database(mount=volume("rows", FOLDER, "shared")), "two servers"),
        (database("sqlite", labels={"skep.database.path": "/a.db"}), "no mount"),
        (database("sqlite", labels={"skep.database.path": "/files/a'b"}), "a path in the"),
        (database("oracle"), "redis or sqlite"),
    ],
)
def test_contradictory_declaration_is_refused(shop, spec, error):
    assert error in str(shop.plan(stack(spec)).Errors)


@pytest.mark.parametrize(
    ("path", "container", "count"),
    [
        (f"{FOLDER}/pgdta", {"Env": [f"PGDATA={FOLDER}/pgdata"]}, 1),
        (f"{FOLDER}/pgdta", {"Args": ["mysqld", f"--datadir={FOLDER}/pgdata"]}, 1),
        (f"{FOLDER}/pgdata", {"Env": [f"PGDATA={FOLDER}/pgdata/"]}, 0),
        (f"{FOLDER}/own", {"Env": [f"PGDATA={FOLDER}"], "Command": ["/start.sh"]}, 0),
        (f"{FOLDER}/own", {}, 0),
    ],
)
def test_plan_warns_of_a_path_that_the_servers_settings_contradict(shop, path, container, count):
    kind = "mysql" if "Args" in container else "postgres"
    spec = with_container(database(kind, labels={"skep.database.path": path}), **container)

    warnings = shop.plan(stack(spec)).Warnings

    assert sum(f"keeps its data in {FOLDER}/pgdata" in text for text in warnings) == count


def test_none_ends_the_guess(shop):
    assert shop.plan(stack(database("", count=2))).Errors
    assert shop.deploy(stack(database("none", count=2))) is S.DEPLOYED


@pytest.mark.parametrize(
    "options", [{"labels": CANARY}, {"update": UpdateConfig(Order="start-first")}]
)
def test_no_message_advises_sharing_a_database(shop, options):
    text = str(shop.plan(stack(database("", **options))))

    assert ("would run two tasks" in text, "=shared" in text) == (True, False)


def test_declaration_outside_a_deploy_makes_the_present_node_the_home(shop):
    shop.call(create_service(shop.env, database("", on="==host-w2")))
    shop.wait(10)

    shop.update("db", database(update=UpdateConfig(Order="start-first")))
    for _ in range(200):
        shop.wait(0.1)
        tasks = live_tasks(shop.view, shop.get("db"))
        assert sum(task.status.State is TaskState.RUNNING for task in tasks) <= 1

    assert [(t.node_id, t.service_labels["skep.database"]) for t in tasks] == [("w2", "postgres")]
    assert {claim.source: claim.node_id for claim in shop.view.claims} == {
        "rows": "w2",
        "files": "w2",
    }


@pytest.mark.parametrize(("error", "count"), [(PASSWORD_PENDING, 0), (PASSWORD_REFUSED, 1)])
def test_only_a_refused_password_is_a_finding_during_the_update(shop, error, count):
    spec = release(b"old")
    spec.Services[0] = replace(spec.Services[0], UpdateConfig=UpdateConfig(Monitor=30 * 10**9))
    shop.deploy(spec)
    rotate(shop, b"new")
    shop.wait(10)
    [task] = live_tasks(shop.view, shop.get("db"))
    status = replace(task.status, Err=error)
    shop.call(shop.env.store.update(lambda tx: tx.tasks.update(replace(task, status=status))))

    assert len(check_credentials(shop.view, shop.get("db"))) == count


def test_declaration_with_a_new_password_has_no_contradicting_hazards(shop):
    shop.deploy(release(b"old", kind=""))

    messages = " ".join(hazard.Message for hazard in shop.plan(release(b"new")).Hazards)

    assert "a rollback would not set the former password again" in messages
    assert "first start" not in messages


def redis(options, kind="redis"):
    db = database(kind, volume("rows", "/data"))
    return stack(with_container(db, Image="redis:8", Args=shlex.split(options)))


@pytest.mark.parametrize(
    ("old", "new", "kind", "count"),
    [
        ("", "redis-server --appendonly yes", "redis", 1),
        ("", """sh -c 'exec redis-server --appendonly "yes"'""", "", 1),
        ("", "--dbfilename other.rdb", "redis", 1),
        ("--appendonly yes", "--appendonly yes --appenddirname log", "redis", 1),
        ("--save '' --appendonly yes", "", "redis", 1),
        ("--appendonly yes", "", "redis", 0),
        ("--appendonly yes", "--maxmemory 1g --appendonly yes", "redis", 0),
        ("", "--appendonly no", "redis", 0),
    ],
)
def test_command_with_which_redis_starts_empty_blocks_the_deploy(shop, old, new, kind, count):
    shop.deploy(redis(old, kind))

    blocking = [hazard.Message for hazard in shop.plan(redis(new, kind)).Hazards if hazard.Name]

    assert ["starts without the data" in message for message in blocking] == [True] * count


def configured_redis(text, options=""):
    """Return a stack whose Redis reads a config; with None, a file that the managers lack."""
    spec = redis(f"redis-server /etc/redis.conf {options}")
    if text is None:
        return spec
    reference = ConfigReference(ConfigName="shop_redis", File=FileTarget(Name="/etc/redis.conf"))
    return replace(
        spec,
        Services=[with_container(spec.Services[0], Configs=[reference])],
        Configs=[ConfigSpec(Name="shop_redis", Data=text.encode())],
    )


@pytest.mark.parametrize(
    ("old", "new", "options", "count"),
    [
        ("port 6379", "port 6379\n  AppendOnly yes\n", "", 1),
        ("port 6379", 'dbfilename "other.rdb"', "", 1),
        ('save ""\nappendonly yes', "port 6379", "", 1),
        ("save 60 1\nappendonly yes", "port 6379", "", 0),
        ("port 6379", "# appendonly yes", "", 0),
        ("port 6379", "appendonly yes", "--appendonly no", 0),
        ("appendonly yes", "port 6379", "--appendonly yes", 0),
        (None, "appendonly yes", "", 0),
    ],
)
def test_config_with_which_redis_starts_empty_blocks_the_deploy(shop, old, new, options, count):
    shop.deploy(configured_redis(old))

    assert len(shop.list_stops(configured_redis(new, options))) == count


@pytest.mark.parametrize(
    ("old", "new", "options", "count"),
    [
        (None, "appendonly yes", "", 1),
        ("appendonly yes", None, "", 1),
        (None, None, "--appendonly no", 1),
        (None, None, "--maxmemory 1gb", 0),
        ("port 6379", "port 6380", "", 0),
    ],
)
def test_plan_notes_a_change_of_redis_that_it_cannot_judge(shop, old, new, options, count):
    shop.deploy(configured_redis(old))

    notes = shop.plan(configured_redis(new, options)).Notes

    assert sum("cannot read /etc/redis.conf" in note.Message for note in notes) == count


def test_config_of_redis_is_not_read_with_older_defaults(shop):
    shop.deploy(configured_redis("port 6379"), Defaults=StackDefaults.V0_5)

    assert shop.list_stops(configured_redis("appendonly yes")) == []


@pytest.mark.parametrize(("folder", "count"), [("/srv", 1), ("/files/db", 0), ("/data", 0)])
def test_database_on_no_volume_is_a_hazard(shop, folder, count):
    hazards = shop.plan(redis(f"--dir {folder}")).Hazards

    assert sum("on no volume" in hazard.Message for hazard in hazards) == count


@pytest.mark.parametrize(
    ("target", "image", "is_named"),
    [
        ("/var/lib/postgresql", ImageSettings(IsPartial=True, Base="postgres:17"), True),
        ("/var/lib/postgresql", ImageSettings(Volumes=(FOLDER,)), True),
        ("/var/lib/postgresql", ImageSettings(IsPartial=True, Base="postgres:18"), False),
        ("/var/lib/postgresql", ImageSettings(Volumes=("/var/lib/postgresql",)), False),
        (FOLDER, ImageSettings(IsPartial=True, Base="postgres:17"), False),
    ],
)
def test_group_whose_image_hides_its_volume_is_a_hazard(shop, target, image, is_named):
    labels = {"skep.database": "postgres", "skep.stateful": "true"}
    labels["skep.replication.primary"] = "is-primary"
    group = app("db", volume("rows-{{.Task.Slot}}", target), count=3, labels=labels)
    group = with_container(group, Command=["skep-member"])

    hazards = shop.plan(stack(group), Images={"shop_db": image}).Hazards

    assert [bool(h.Name) for h in hazards if "unnamed volumes" in h.Message] == [True] * is_named

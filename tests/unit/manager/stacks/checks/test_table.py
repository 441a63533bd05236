"""Blocking hazards stop a deploy or a rollback until the request names them."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.stacks import deploy
from manager.stacks.checks.mounts import iter_removal_hazards
from manager.stacks.core.refusals import HazardsNotAccepted
from manager.stacks.images import StackImages
from manager.stacks.plan.deploy import DeployInputs, make_plan
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.cluster_networks import NetworkAttachmentConfig, PortConfig
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import DeployState, StackDefaults, StackDeployRequest
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack

DEPLOYED = DeployState.DEPLOYED
PATH = "/var/lib/postgresql/data"
ROWS, UPLOADS = volume("shop_pg", PATH), volume("shop_uploads", "/uploads")
ARCHIVE = volume("nfs", "/archive", use="remote")
URL = "DATABASE_URL=postgres://shop:old@db/shop"


def _member(name, mounts, env, network="back", **options):
    spec = with_container(app(name, *mounts, **options), Env=[*env])
    networks = [NetworkAttachmentConfig(Target=f"shop_{network}", Aliases=[name])]
    return replace(spec, TaskTemplate=replace(spec.TaskTemplate, Networks=networks))


def db(mounts=(ROWS,), env=("POSTGRES_PASSWORD=old",), name="db", **options):
    return _member(name, mounts, env, **options)


def web(mounts=(UPLOADS, ARCHIVE), env=(URL,), port=8080, **options):
    published = port and PortConfig(PublishedPort=port, TargetPort=80)
    return _member("web", mounts, env, port=published, **options)


def list_stops(plan):
    assert plan.Errors == []
    return [f"{h.Name.rpartition(':')[0]}: {h.Message}" for h in plan.Hazards if h.Name]


@pytest.fixture(scope="module")
def running():
    """Provide a deployed stack for the tests that change nothing."""
    shop = Shop()
    assert shop.deploy(stack(db(), web())) is DEPLOYED
    yield shop
    shop.close()


RENAMED = stack(db([volume("shop_new", PATH)]), web())
SECRET_DB = db(env=["POSTGRES_PASSWORD_FILE=/run/secrets/shop_key"], secrets=("shop_key",))
ENV_FILE_DB = db(env=(), secrets=("shop_key",), labels={"skep.secrets.env-file": "shop_key"})
MISTAKES = {
    "data:db: it gets the volume shop_new": RENAMED,
    "data:db: it no longer mounts the volume shop_pg": stack(db([]), web()),
    "data:db: it no longer mounts": stack(db([Mount(Type="tmpfs", Target=PATH)]), web()),
    "data:db: it gets the folder": stack(
        db([Mount(Type="bind", Source="/pg", Target=PATH)]), web()
    ),
    "data:db: it mounts the volume shop_pg on": stack(db([replace(ROWS, Target="/pg")]), web()),
    "data:db: it mounts the volume shop_pg read-only": stack(
        db([replace(ROWS, ReadOnly=True)]), web()
    ),
    "data:db: it gets another subpath": stack(
        db([replace(ROWS, VolumeOptions=VolumeOptions(Subpath="a"))]), web()
    ),
    "data:db: its new mount": stack(db([ROWS, volume("wal", f"{PATH}/pg_wal")]), web()),
    "data:db: PGDATA names": stack(db(env=[f"PGDATA={PATH}/17"]), web()),
    "data:db: its command names": stack(with_container(db(), Args=["-D", "/pg"]), web()),
    "data:db: it is removed": stack(web(env=())),
    "data:web: it no longer mounts the volume shop_uploads": stack(db(), web([ARCHIVE])),
    "data:web: it no longer mounts the volume nfs": stack(db(), web([UPLOADS])),
    "credential:db: POSTGRES_PASSWORD changes": stack(db(env=["POSTGRES_PASSWORD=hush"]), web()),
    "credential:db: POSTGRES_PASSWORD": stack(SECRET_DB, web(), key=b"hush"),
    "credential:db: POSTGRES_USER": stack(ENV_FILE_DB, web(), key=b"POSTGRES_USER=hush"),
    "credential:pg: POSTGRES_DB": stack(db(name="pg", env=["POSTGRES_DB=hush"]), web(env=())),
    "downtime:db: it is renamed, but a variable (DATABASE_URL) of shop_web": stack(
        db(name="pg"), web()
    ),
    "downtime:db: it is scaled to 0": stack(db(count=0), web()),
    "downtime:db: its clients lose its network": stack(db(network="other"), web()),
    "downtime:web: its addresses change": stack(db(), web(port=8081)),
    "downtime:web: its addresses": stack(db(), web(port=None)),
    "downtime:web: it is scaled to 0": stack(db(), web(count=0)),
}


@pytest.mark.parametrize("expected", MISTAKES)
def test_mistake_is_named_and_changes_nothing(running, expected) -> None:
    services = running.services

    stops = list_stops(running.plan(MISTAKES[expected], Prune=True))
    with pytest.raises(HazardsNotAccepted) as refusal:
        running.start(MISTAKES[expected], Prune=True)

    assert [stop[: len(expected)] for stop in stops] == [expected]
    assert expected.partition(": ")[2] in refusal.value.message
    assert "hush" not in refusal.value.message
    assert (running.services, running.revision.Number) == (services, 1)


@pytest.mark.parametrize(
    "spec",
    [
        stack(db(), web()),
        stack(db(image="v2"), web(image="v2")),
        stack(db(env=[f"PGDATA={PATH}/", "POSTGRES_USER=postgres"]), web()),
        stack(SECRET_DB, web(), key=b"old\n"),
        stack(ENV_FILE_DB, web(), key=b"POSTGRES_PASSWORD=old\nMYSQL_PASSWORD=new\nTOKEN=new"),
        stack(db(), web(env=[URL, "POSTGRES_PASSWORD=new"])),
        stack(db(), web([UPLOADS, ARCHIVE, volume("more")])),
        stack(db(), web(count=2, labels={"skep.depends_on": "db"})),
        stack(db(network="other"), web(network="other")),
    ],
)
def test_ordinary_change_does_not_block(running, spec) -> None:
    assert list_stops(running.plan(spec, Prune=True)) == []


@pytest.mark.parametrize(
    ("variable", "count"),
    [
        ("PGHOST=db", 1),
        ("DSN=user=a host=shop_db port=1", 1),
        ("PEERS=a:5432,tasks.db:5432", 1),
        ("URL=redis://db", 1),
        ("URL=postgres://db:1234@pg/db", 0),
        ("URL=postgres://db.example.com:5432", 0),
        ("NAME=db", 0),
    ],
)
def test_only_a_host_counts_as_a_use_of_the_old_name(running, variable, count) -> None:
    plan = running.plan(stack(db(name="pg"), web(env=[variable])), Prune=True)

    assert len(list_stops(plan)) == count


def test_database_blocks_even_if_only_the_image_of_its_client_names_it(shop) -> None:
    shop.deploy(stack(db(), web(env=())))

    (stop,) = list_stops(shop.plan(stack(db(count=0), web(env=()))))

    assert "no service is updated with a new host" in stop


def test_database_that_is_renamed_with_its_volume_blocks_without_prune(running) -> None:
    (stop,) = list_stops(running.plan(stack(db([volume("new", PATH)], name="pg"), web())))

    assert stop.startswith("data:pg: it starts as an empty database, while the volume shop_pg")


def test_name_accepts_no_other_change(running) -> None:
    with pytest.raises(HazardsNotAccepted):
        running.start(stack(db([volume("typo", PATH)]), web()), Accept=running.list_stops(RENAMED))


def test_name_outlasts_a_failed_deploy_but_not_a_successful_one(shop) -> None:
    shop.deploy(stack(SECRET_DB, web(), key=b"1"))
    second = stack(SECRET_DB, web(), key=b"2")
    names = shop.list_stops(second)
    broken = stack(SECRET_DB, web(image=BROKEN), key=b"2")
    assert shop.deploy(broken, Accept=names) is DeployState.ROLLED_BACK
    assert shop.deploy(second, Accept=names) is DEPLOYED

    assert "has no effect" in shop.start(second, Accept=names).Warnings[-1]
    with pytest.raises(HazardsNotAccepted):
        shop.start(stack(SECRET_DB, web(), key=b"3"), Accept=names)


def test_hazard_that_arises_after_the_dry_run_blocks(shop, monkeypatch) -> None:
    request = StackDeployRequest(Spec=RENAMED)
    inputs = DeployInputs(request, StackImages({}), UNRESTRICTED, None)
    early_plan = shop.call(shop.env.store.dry_run(lambda tx: make_plan(tx, inputs)))
    shop.deploy(stack(db(), web()))

    async def plan_early(*_):
        return early_plan

    monkeypatch.setattr(deploy, "_dry_run", plan_early)
    with pytest.raises(HazardsNotAccepted):
        shop.start(RENAMED)


def test_rollback_to_another_volume_blocks(shop) -> None:
    shop.deploy(stack(db(), web()))
    shop.deploy(RENAMED, Accept=shop.list_stops(RENAMED))

    with pytest.raises(HazardsNotAccepted, match="instead of the volume shop_new") as refusal:
        shop.roll_back()

    name = refusal.value.message.partition("--accept ")[2].split()[0]
    assert shop.roll_back(Accept=[name]) is DEPLOYED


def test_abort_never_blocks(shop) -> None:
    shop.deploy(stack(db(), web()))
    shop.start(RENAMED, Accept=shop.list_stops(RENAMED))
    shop.wait(3)

    assert shop.roll_back() is DeployState.ROLLED_BACK


def test_rollback_removes_a_later_service_with_its_port(shop) -> None:
    shop.deploy(stack(db()))
    shop.deploy(stack(db(), web()))

    assert shop.roll_back() is DEPLOYED


def test_data_on_a_down_node_blocks_and_the_node_is_named(shop) -> None:
    lost, site = db(on="==host-w1"), web(on="==host-w2")
    shop.deploy(stack(lost, site))
    shop.cut_off("w1", loses_power=True)
    shop.wait(30)

    (stop,) = list_stops(shop.plan(stack(db([volume("new", PATH)]), site)))
    (outage,) = shop.plan(stack(lost, site)).Hazards

    assert "instead of the volume shop_pg on host-w1" in stop
    assert outage.Message.startswith("it is down, so its tasks of shop_db")


def test_older_defaults_name_the_hazard_and_go_on(shop) -> None:
    shop.deploy(stack(db(), web()), Defaults=StackDefaults.V0_4)

    assert len(shop.list_stops(RENAMED)) == 1
    assert shop.deploy(RENAMED) is DEPLOYED


def test_older_checkout_blocks_but_a_newer_one_after_a_rollback_does_not(shop) -> None:
    first, second = stack(web()), stack(web(image="v2"))
    shop.deploy(first, CheckoutCommit="a")
    shop.deploy(second, CheckoutCommit="b")

    def list_names(commit, order=None):
        plan = shop.plan(first, CheckoutCommit=commit, CommitOrders={"b": order} if order else {})
        return [hazard.Name[:9] for hazard in plan.Hazards if hazard.Kind == "file"]

    assert list_names("a-dirty") == list_names("c", "behind") == ["file:shop"]
    assert list_names("c", "diverged") == [""]
    assert list_names("c") == list_names("a", "ahead") == list_names("b-dirty") == []
    shop.roll_back()
    assert shop.deploy(second, CheckoutCommit="b") is DEPLOYED


@pytest.mark.parametrize(
    ("settings", "text"), [(["args.URL", "target"], "settings: args.URL"), ([], "are unknown")]
)
def test_promotion_of_another_build_blocks_or_warns(running, settings, text) -> None:
    spec, options = stack(db(), web(image="v2")), {"BuildDifferences": {"shop_web": settings}}

    (stop,) = list_stops(running.plan(spec, **options))
    older = running.plan(spec, Defaults=StackDefaults.V0_5, **options)

    assert stop.startswith("file:web: ")
    assert text in stop
    assert [hazard.Name for hazard in older.Hazards if text in hazard.Message] == [""]


def test_removed_service_blocks_for_its_volume_on_shared_storage(running) -> None:
    stops = list_stops(running.plan(stack(db()), Prune=True))

    assert "data:web: it is removed, and leaves the volume nfs behind" in stops


def test_second_replica_of_an_unknown_program_with_data_blocks(running) -> None:
    (stop,) = list_stops(running.plan(stack(db(), web(count=2))))

    assert stop.startswith("data:web: its replicas would all write")


def test_new_data_directory_does_not_hide_a_new_password(running) -> None:
    spec = stack(db(env=[f"PGDATA={PATH}/17", "POSTGRES_PASSWORD=new"]), web())

    assert [name.partition(":")[0] for name in running.list_stops(spec)] == ["data", "credential"]


def test_removed_built_database_blocks_for_its_folder(shop) -> None:
    folder = Mount(Type="bind", Source="/srv/rows", Target="/pgdata")
    built = db([folder], labels={"skep.built-database": "postgres"})

    hazards = shop.call(shop.env.store.dry_run(lambda tx: [*iter_removal_hazards(tx, [built], [])]))

    assert [h.message for h in hazards] == ["it is removed, and leaves the folder /srv/rows behind"]


def test_name_accepts_no_other_password(running) -> None:
    names = running.list_stops(stack(SECRET_DB, web(), key=b"new"))

    assert running.list_stops(stack(SECRET_DB, web(), key=b"typo")) != names


def test_name_accepts_a_password_that_each_request_generates(shop) -> None:
    shop.deploy(stack(db()))
    secret = SecretSpec(Name="shop_key", Driver=Driver(Name="generate"))
    spec = replace(stack(SECRET_DB), Secrets=[secret])

    [name] = shop.list_stops(spec)

    assert shop.deploy(spec, Accept=[name]) is DEPLOYED


def test_new_password_names_the_clients_that_wait_for_a_migration(shop) -> None:
    def release(password, image="v1"):
        env = [f"DATABASE_URL=postgres://shop:{password}@db/shop"]
        return stack(
            db(env=[f"POSTGRES_PASSWORD={password}"], labels={"skep.database": "postgres"}),
            service("migrate", image, job(1), labels={"skep.depends_on": "db"}),
            web(env=env, labels={"skep.depends_on": "migrate:complete"}),
        )

    def list_locked_out(spec):
        return [h.Object for h in shop.plan(spec).Hazards if "shop_migrate" in h.Message]

    assert shop.deploy(release("old")) is DEPLOYED

    assert list_locked_out(release("new", "v2")) == ["service shop_web"]
    assert list_locked_out(release("old", "v2")) == []
    assert list_locked_out(release("new")) == []

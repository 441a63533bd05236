"""The plan of a deploy with `DataFrom`: each volume's data, the refusals, and the rights."""

import pytest
from msgspec.structs import replace

from manager.stacks.deploy import deploy_stack, plan_stack
from manager.upgrades.core.features import DATA_COPIES, WriteRequest, find_missing_feature
from skep.api.access.principal import SYSTEM
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions
from skep.api.types.deploys.stacks import DeployState, StackDeployRequest, StackSpec
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.client.policy_file import read_policy_file
from tests.manual.pages import example
from tests.unit.manager.access.admission.harness import Teams, refused
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

POSTGRES = {"skep.database": "postgres"}
PGDATA = "/var/lib/postgresql/data"
JOB = ServiceMode(ReplicatedJob=ReplicatedJob(MaxConcurrent=1, TotalCompletions=1))
CLEANS = {"skep.cleans-data": "true"}
DB = app("db", volume("shop_rows", PGDATA), labels=POSTGRES)
WEB = app("web", volume("shop_files"))
CLEAN = app("clean", mode=JOB, labels=CLEANS | {"skep.depends_on": "db:healthy"})


@pytest.fixture
def shop():
    teams = Teams()
    yield teams
    teams.close()


def deploy_source(shop, *services, name="blog"):
    services = services or (
        app("db", volume(f"{name}_rows", PGDATA), labels=POSTGRES),
        app("web", volume(f"{name}_files")),
    )
    specs = [replace(spec, Name=spec.Name.replace("shop", name)) for spec in services]
    shop.start(StackSpec(Name=name, Services=specs))
    shop.wait(30)


def plan(shop, *services):
    jobs = [spec.Name for spec in services if CLEANS.items() <= spec.Labels.items()]
    return shop.plan(stack(*services), DataFrom="blog", CleanWith=jobs)


def map_origins(planned):
    assert planned.Errors == []
    return {c.Name: c.Fields[0].New for c in planned.Changes if c.Kind == "volume"}


def test_plan_names_each_origin_and_cleans_before_the_migration(shop):
    deploy_source(shop)
    migrate = app("migrate", mode=JOB, labels={"skep.depends_on": "db:healthy"})
    web = app("web", volume("shop_files"), labels={"skep.depends_on": "migrate:complete"})

    planned = plan(shop, DB, web, migrate, CLEAN, app("worker"))

    assert map_origins(planned) == {
        "shop_files": "the current files of blog_files",
        "shop_rows": "a new dump of blog_rows",
    }
    assert [(phase.Phase, phase.Services or phase.Volumes) for phase in planned.Phases[1:]] == [
        ("data", ["shop_rows", "shop_files"]),
        ("dependencies", ["shop_db"]),
        ("jobs", ["shop_clean"]),
        ("jobs", ["shop_migrate", "shop_worker"]),
        ("services", ["shop_web"]),
    ]
    assert planned.Warnings == []


def test_plan_warns_of_data_without_a_copy(shop):
    deploy_source(shop)
    folder = Mount(Type="bind", Source="/srv/shop", Target="/folder")

    planned = plan(shop, app("web", volume("shop_new"), volume("shop_c", "/c", "cache"), folder))

    assert planned.Warnings == [
        "volume shop_new: it starts empty, since blog has no matching volume. blog_files has the "
        "same service and path, but another key: to copy it, use that key, or a `name` that does "
        "not begin with shop_",
        "service shop_web: /folder gets no copy, since it is not a local volume with a home",
    ]


def test_volume_with_options_gets_no_copy_and_stops_no_other(shop):
    deploy_source(shop)
    options = VolumeOptions(DriverConfig=VolumeDriverConfig(Options={"o": "bind", "device": "/a"}))

    planned = plan(shop, DB, app("web", replace(volume("shop_files"), VolumeOptions=options)))

    assert [*map_origins(planned)] == ["shop_rows"]
    assert "shop_files: it gets no copy" in planned.Warnings[0]


@pytest.mark.parametrize(
    ("jobs", "error"),
    [(None, "does not name a cleaning job"), (["shop_web"], "has no job shop_web")],
)
def test_copy_must_name_a_cleaning_job_that_exists(shop, jobs, error):
    deploy_source(shop)

    [actual] = shop.plan(stack(DB, WEB, CLEAN), DataFrom="blog", CleanWith=jobs).Errors

    assert error in actual


def test_volume_with_a_full_name_matches_by_its_mount(shop):
    deploy_source(shop, app("web", volume("archive")))

    assert map_origins(plan(shop, WEB)) == {"shop_files": "the current files of archive"}


def test_named_volume_of_an_image_matches_by_its_mount(shop):
    name = build_anonymous_volume_name("blog_web", 1, "/data")
    deploy_source(shop, app("web", volume(name)))

    assert map_origins(plan(shop, WEB)) == {"shop_files": f"the current files of {name}"}


def test_existing_volume_gets_no_copy(shop):
    deploy_source(shop)
    shop.deploy(stack(WEB))

    planned = plan(shop, WEB, DB)

    assert [*map_origins(planned)] == ["shop_rows"]
    assert [n.Message for n in planned.Notes if n.Kind == "data"] == ["exists, and gets no copy"]


def test_running_service_may_not_reach_an_uncleaned_database(shop):
    deploy_source(shop)
    shop.deploy(stack(WEB, app("db", volume("shop_old", PGDATA), labels=POSTGRES)))

    [error] = plan(shop, WEB, DB, CLEAN).Errors

    assert "shop_web could read the copy from shop_db before it is cleaned" in error


def test_services_keep_running_while_a_job_cleans_new_files(shop):
    deploy_source(shop)
    shop.deploy(stack(DB, app("worker")))
    clean = app("clean", volume("shop_files"), mode=JOB, labels=CLEAN.Labels)

    assert [*map_origins(plan(shop, DB, app("worker"), WEB, clean))] == ["shop_files"]


def test_cleaning_job_does_not_run_without_a_copy(shop):
    for image in ("v1", "v2"):
        job = app("clean", image=image, mode=JOB, labels=CLEANS)

        assert shop.deploy(stack(WEB, job)) is DeployState.DEPLOYED

        assert shop.view.tasks.by(service=shop.get("clean").id) == []


@pytest.mark.parametrize(
    ("services", "error"),
    [
        ([app("db", volume("shop_rows", PGDATA))], "its data comes as a dump"),
        ([replace(DB, Labels=POSTGRES | {"skep.backup.load": "cat"})], "holds PostgreSQL"),
        ([WEB, CLEAN, app("db", port=PortConfig(TargetPort=1))], "no published port or route"),
        ([WEB, app("clean", labels=CLEANS)], "a replicated job"),
    ],
)
def test_unsuitable_stack_is_refused(shop, services, error):
    deploy_source(shop)

    assert error in " ".join(plan(shop, *services).Errors)


def test_files_of_an_undeclared_database_are_not_copied(shop):
    deploy_source(shop, app("db", volume("blog_rows", PGDATA), image="postgres:17"))

    assert "blog_rows cannot be copied while in use" in plan(shop, DB).Errors[0]


def test_refusal_names_the_setting_that_a_declared_database_lacks(shop):
    sqlite = {"skep.database": "sqlite"}
    deploy_source(shop, app("web", volume("blog_files"), labels=sqlite))

    [error] = plan(shop, app("web", volume("shop_files"), labels=sqlite)).Errors

    assert "makes no dump, since the label skep.database.path does not name its file" in error


def test_source_does_not_pass_on_a_third_stacks_volume(shop):
    deploy_source(shop, name="shop_admin")
    deploy_source(shop, app("web", volume("shop_admin_files", ReadOnly=True)))

    assert "does not own it" in plan(shop, WEB).Errors[0]


def test_source_must_be_another_stack_that_exists(shop):
    assert "no such stack" in plan(shop, WEB).Errors[0]
    for name in ("shop", "blog*", "a\nb"):
        with pytest.raises(InvalidArgument):
            shop.plan(stack(WEB), DataFrom=name)


def test_older_managers_would_ignore_the_source():
    request = WriteRequest("/stacks/shop/deploy", stack_fields=frozenset({"DataFrom"}))

    assert find_missing_feature(request, 4) is DATA_COPIES


def test_deploy_without_new_volumes_needs_no_right_on_the_source(shop):
    shop.deploy(stack(WEB))
    request = StackDeployRequest(Spec=stack(WEB), DataFrom="blog")

    assert shop.call(plan_stack(shop.env_of("alice"), request)).Errors == []
    with refused("which data-from names"):
        shop.call(plan_stack(shop.env_of("alice"), replace(request, Spec=stack(WEB, DB))))


def test_grant_of_the_manual_allows_only_the_copy_from_its_scope(shop, tmp_path):
    deploy_source(shop)
    deploy_source(shop, name="production")
    request = StackDeployRequest(
        Spec=stack(DB, WEB, CLEAN), DataFrom="blog", CleanWith=[CLEAN.Name]
    )
    with refused("export stack"):
        shop.call(plan_stack(shop.env_of("alice"), request))
    text = example("preview-data.md", "policy").replace("ci-previews", "alice")
    (tmp_path / "policy").write_text(text.replace("staging", "blog"))
    added = read_policy_file(str(tmp_path / "policy"), AccessPolicy)
    shop.policy = replace(shop.policy, Roles=added.Roles, Grants=shop.policy.Grants + added.Grants)
    env = shop.env_of("alice")

    with refused("export stack"):
        shop.call(deploy_stack(env, replace(request, DataFrom="production"), SYSTEM))
    with refused("blog_web"):
        shop.change("alice", "blog_web", {"Labels": {"a": "b"}})
    shop.call(deploy_stack(env, request, SYSTEM))
    shop.wait(10)

    assert shop.revision.phase == "data"
    assert shop.revision.Phase is None  # older clients know no such phase
    assert [o.repositories for o in shop.view.volume_operations] == [[], []]

"""The image that a promotion gives each service, and the commit that it records."""

import pytest
from msgspec.structs import replace

from skep.api.labels.table.databases import MEMBER_PROGRAM
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.promotion import ReleasedImage, RunningRelease
from skep.api.types.deploys.stack_builds import DeployedBuild
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.nodes import Platform
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from skep.client.builds.core.promotion import (
    ImageChoice,
    PromotionRefused,
    choose_commit,
    pin_member_base,
)
from skep.client.builds.plan import explain_build
from tests.unit.manager.orchestrator.core.world import job

NEW, OLD = f"@sha256:{'a' * 64}", f"@sha256:{'b' * 64}"
PULLED = ReleasedImage(Image=f"postgres:17{NEW}", Platforms=[Platform("amd64", "linux")])
BUILT = replace(PULLED, Image=f"test-db:latest{NEW}", Labels={"skep.built-from": "x"}, IsLocal=True)
MEMBER = replace(BUILT, IsMember=True)
OWN_MEMBER = replace(MEMBER, Image=f"shop-db:latest{OLD}")
OLDER = replace(PULLED, Image=f"postgres:16{OLD}")


def pin(image, source, own=None, platforms=("linux/amd64",)):
    """Return the image of `db`, and the numbers of copies and warnings."""
    command = [MEMBER_PROGRAM] if image == "member" else []
    is_built = image in ("member", "built")
    containers = {
        "shop_db": ContainerSpec(Image="shop-db" if is_built else image, Command=command),
        "shop_other": ContainerSpec(Image="postgres:17"),
    }
    images = {"other": PULLED} | ({"db": source} if source else {})
    choice = ImageChoice(
        release=RunningRelease(Stack="test", ClusterID="", Images=images),
        deployed={"db": own} if own else {},
        built={"shop_db": ""} if is_built else {},
        platforms={"shop_db": platforms},
    )
    specs = [
        ServiceSpec(Name=n, TaskTemplate=TaskSpec(ContainerSpec=c)) for n, c in containers.items()
    ]
    db, _ = choice.pin_services(StackSpec(Name="shop", Services=specs))
    return db.TaskTemplate.ContainerSpec.Image, len(choice.copies), len(choice.warnings)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("built", BUILT), (f"shop-db:latest{NEW}", 1, 0)),
        (("member", MEMBER, OWN_MEMBER), (f"shop-db:latest{NEW}", 1, 0)),
        (("member", PULLED, OWN_MEMBER), (OWN_MEMBER.Image, 0, 1)),
        (("postgres:17", PULLED, None, ["linux/amd64", "linux/arm64"]), (PULLED.Image, 0, 0)),
        (("app:1", ReleasedImage(Image=f"app:2{NEW}")), (f"app:2{NEW}", 0, 1)),
        (("postgres:16", PULLED, OLDER), (OLDER.Image, 0, 1)),
        (("postgres:17", MEMBER, PULLED), (PULLED.Image, 0, 1)),
        ((f"mysql{OLD}", PULLED), (f"mysql{OLD}", 0, 0)),
    ],
)
def test_service_gets_a_known_digest(arguments, expected):
    assert pin(*arguments) == expected


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (("built", None, BUILT), "test lacks it"),
        (("built", PULLED), "runs it with postgres"),
        (("built", MEMBER), "with failover"),
        (("member", BUILT, replace(OWN_MEMBER, IsMember=False)), "the same database"),
        (("postgres:16", PULLED), "runs it with postgres:17"),
        (("postgres:18", None, PULLED), "neither builds nor looks up"),
        (("postgres:17", ReleasedImage(Image="postgres:17")), "without a digest"),
        (("built", BUILT, None, ["linux/amd64", "linux/arm64"]), "lacks linux/arm64"),
        (("postgres:17", PULLED, None, ["linux/arm64"]), "lacks linux/arm64"),
    ],
)
def test_service_without_a_fitting_image_is_refused(arguments, error):
    with pytest.raises(PromotionRefused, match=error):
        pin(*arguments)


@pytest.mark.parametrize(
    ("base", "image", "expected"),
    [
        ("postgres:17", PULLED, PULLED.Image),
        ("shop-db-base", BUILT, f"shop-db-base:latest{NEW}"),
        ("shop-db-base", PULLED, None),
        ("shop-db-base", MEMBER, None),
        ("postgres:16", PULLED, None),
        (f"postgres:17{OLD}", PULLED, None),
        ("postgres:17", BUILT, None),
        ("postgres:17", ReleasedImage(Image="postgres:17"), None),
    ],
)
def test_member_extends_only_the_database_that_its_file_names(base, image, expected):
    pinned = pin_member_base(base, image, is_built=base == "shop-db-base")

    assert (pinned and pinned.familiar) == expected


def choose(commits, expected):
    return choose_commit(
        RunningRelease(Stack="t", ClusterID="", Images={}, Commits=commits), expected
    )


@pytest.mark.parametrize(
    ("expected", "recorded"),
    [("", "b"), ("b", "b"), ("b-dirty", "b-dirty"), ("1234567", "123456789")],
)
def test_commit_of_the_source_is_recorded(expected, recorded):
    assert choose(["123456789", "b"], expected) == recorded


@pytest.mark.parametrize("commits", [[], ["b"], ["1234567-dirty"]])
def test_other_or_unknown_commit_is_refused(commits):
    with pytest.raises(PromotionRefused, match=f"add --commit={''.join(commits)}$"):
        choose(commits, "1234567")


@pytest.mark.parametrize(
    ("labels", "remedy"),
    [
        ({"skep.schedule": "@daily"}, "only if its own overlay sets `schedule`"),
        ({}, "a smoke test only if its overlay sets `rollout.strategy`"),
    ],
)
def test_refusal_says_how_a_preview_gets_a_job(labels, remedy):
    release = RunningRelease(Stack="test", ClusterID="", Images={"web": BUILT})
    choice = ImageChoice(
        release=release, deployed={}, built={"shop_web": "", "shop_cron": ""}, platforms={}
    )
    web = ServiceSpec(
        Name="shop_web", TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="a"))
    )
    cron = replace(web, Name="shop_cron", Labels=labels, Mode=job(1))

    with pytest.raises(PromotionRefused, match=remedy):
        choice.pin_services(StackSpec(Name="shop", Services=[web, cron]))


def test_promoted_image_is_not_said_to_have_a_changed_source():
    release = RunningRelease(Stack="test", ClusterID="", Images={"db": BUILT})
    choice = ImageChoice(release=release, deployed={}, built={"shop_db": ""}, platforms={})
    spec = ServiceSpec(
        Name="shop_db", TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="db"))
    )

    (db,) = choice.pin_services(StackSpec(Name="shop", Services=[spec]))

    deployed = DeployedBuild(Digest="", Label=db.Labels["skep.built-from"], Platforms=[])
    assert explain_build(None, deployed) == "its source cannot be compared with a promoted image"


@pytest.mark.parametrize(
    ("label", "differences"),
    [
        ('["key",{"context":"1","target":"2"}]', {}),
        (
            '["key",{"context":"1","target":"3","args.URL":"4"}]',
            {"shop_db": ["args.URL", "target"]},
        ),
        ('["other key",{"context":"1","target":"2"}]', {"shop_db": []}),
        ("", {"shop_db": []}),
    ],
)
@pytest.mark.parametrize("derived", [[], ["shop_db"]])
def test_build_with_other_or_unknown_settings_is_named(label, differences, derived):
    image = replace(BUILT, Labels={**BUILT.Labels, "skep.built-with": label})
    choice = ImageChoice(
        release=RunningRelease(Stack="test", ClusterID="", Images={"db": image}),
        deployed={},
        built={"shop_db": '["key",{"context":"1","target":"2"}]'},
        platforms={},
        derived=derived,
    )
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="shop-db"))

    choice.pin_services(
        StackSpec(Name="shop", Services=[ServiceSpec(Name="shop_db", TaskTemplate=template)])
    )

    assert choice.differences == differences

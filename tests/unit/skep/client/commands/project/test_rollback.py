"""`skep rollback` in each state of a stack."""

from __future__ import annotations

import pytest

from skep.client.deploy import undo
from tests.unit.manager.stacks.harness import CANARY, Shop
from tests.unit.skep.client.commands.project.harness import Project

TIMED = CANARY | {"skep.rollout.steps": "25:1h,100"}
BAKING = CANARY | {"skep.rollout.steps": "25:1s,100", "skep.rollout.bake": "1h"}


@pytest.fixture(autouse=True)
def _two_releases(project: Project) -> None:
    project.deploy("v1")
    project.deploy("v2", "--skip-canary", web=CANARY)


def get_keys(shop: Shop, name: str) -> list[bytes]:
    references = shop.get(name).spec.TaskTemplate.ContainerSpec.Secrets
    return [shop.view.secrets.get(reference.SecretID).spec.Data for reference in references]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("labels", "seconds", "state"),
    [
        ({}, 1, "is being deployed"),
        (TIMED, 60, "holding"),
        (CANARY, 60, "is paused"),
        (BAKING, 60, "baking"),
        ({"skep.auto-rollback": "1h"}, 60, "watch"),
        ({}, 60, "is deployed"),
    ],
)
def test_rollback_goes_back_exactly_one_release(
    project: Project, shop: Shop, labels: dict[str, str], seconds: int, state: str
) -> None:
    project.deploy("v3", "-d", web=labels)
    shop.wait(seconds)
    assert state in project.skep("status --stack shop")

    output = project.skep("rollback")

    assert project.images == {"v2"}
    assert output.splitlines()[-1].startswith("Stack shop runs the release of revision 2 (")


def test_rollback_after_a_failed_deploy_keeps_the_serving_release(
    project: Project, shop: Shop
) -> None:
    shop.crashing_images.add("v3:latest")
    project.deploy("v3", exit_code=1)

    assert "revision 3 is already rolled back" in project.skep("rollback")
    assert project.images == {"v2"}


def test_second_rollback_goes_further_back(project: Project) -> None:
    project.deploy("v3")
    project.skep("rollback")
    project.skep("rollback")

    assert "no earlier revision" in project.skep("rollback", 1)
    assert project.images == {"v1"}


def test_second_rollback_with_old_defaults_does_not_return_to_the_bad_release(
    project: Project,
) -> None:
    project.deploy("v3", "--defaults 0.3.0")
    project.skep("rollback -d")
    assert "flags that it was started with" in project.skep("rollback --now")

    assert "would undo the first" in project.skep("rollback", 1)
    assert project.images == {"v2"}


@pytest.mark.parametrize("flags", ["", "--now"])
def test_rollback_during_a_rollback_completes_it(project: Project, shop: Shop, flags: str) -> None:
    project.skep("rollback -d -m Ouch")

    project.skep(f"rollback {flags}")

    assert (project.images, shop.revision.Number, shop.revision.Message) == ({"v1"}, 3, "Ouch")


def test_now_hurries_a_rollback_in_progress(project: Project, shop: Shop) -> None:
    project.skep("rollback -d")
    assert shop.images["worker"].count("v1:latest") < 2

    project.skep("rollback -d --now")
    shop.wait(0.1)

    assert shop.images["worker"].count("v1:latest") == 2


def test_rollback_after_a_failed_rollback_is_no_success(project: Project, shop: Shop) -> None:
    shop.crashing_images.add("v1:latest")
    project.skep("rollback", 1)

    assert "the rollback to revision 1 did not succeed" in project.skep("rollback", 1)


def test_rollback_during_a_rotations_canary_keeps_the_code(project: Project, shop: Shop) -> None:
    project.rotate()
    assert "would abort the rollout of shop_web" in project.skep("rollback --dry-run")
    assert "rotation of shop_key" in project.skep("rollback --keep-secrets", 1)
    assert get_keys(shop, "web") == [b"second"]

    output = project.skep("rollback")

    assert (project.images, get_keys(shop, "web")) == ({"v2"}, [b"first"])
    assert "`skep secret rollback shop_key`" in output
    project.skep("secret rollback shop_key")
    assert get_keys(shop, "worker") == [b"first"]


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", ["0.4.0", "0.5.0"])
def test_second_rollback_does_not_spread_an_aborted_rotation(
    project: Project, shop: Shop, defaults: str
) -> None:
    project.deploy("v1", f"--defaults {defaults}")
    project.deploy("v2", "--skip-canary", web=CANARY)
    project.rotate()
    project.skep("rollback")

    assert "`skep secret rollback shop_key`" in project.skep("rollback", 1)
    project.skep("secret rollback shop_key")
    project.skep("rollback")

    assert (project.images, get_keys(shop, "web")) == ({"v1"}, [b"first"])


@pytest.mark.slow
def test_rollback_to_a_rollback_names_the_original_commit_and_message(project: Project) -> None:
    project.deploy("v3", "--commit 3f2a1c9 -m Search")
    project.deploy("v4")
    project.skep("rollback -m Ouch")
    project.deploy("v5")

    assert project.skep("rollback").endswith("the release of revision 3 (3f2a1c9: Search).\n")


@pytest.mark.slow
def test_undone_replacement_of_a_canary_names_the_stable_release(project: Project) -> None:
    project.deploy("v3", "--until-paused", web=CANARY)
    project.deploy("v4", "--until-paused --replace", web=CANARY)

    assert "the release of revision 2 (" in project.skep("rollback")
    assert project.images == {"v2"}


def test_history_describes_an_aborted_revision_by_its_changes(project: Project) -> None:
    project.deploy("v3", "--until-paused", web=CANARY)
    project.skep("rollback")

    assert "updated shop_web" in project.skep("stack history shop").splitlines()[1]
    assert "aborted by" in project.skep("stack history --wide shop")


@pytest.mark.slow
def test_simultaneous_rollbacks_do_not_undo_each_other(project, shop, monkeypatch) -> None:
    fetch_rollouts = undo.fetch_rollouts

    def let_another_user_go_first(*arguments):
        project.skep("stack rollback --detach shop")
        return fetch_rollouts(*arguments)

    monkeypatch.setattr(undo, "fetch_rollouts", let_another_user_go_first)

    assert "revision 3 (rollback to" in project.skep("rollback", 1)
    assert (shop.settle(), project.images) == ("deployed", {"v1"})

"""A stack records the compatibility level at which it was created, and keeps that behaviour."""

from __future__ import annotations

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.services.update import update_service
from manager.stacks.core.history import get_settings
from manager.stacks.manual_rollback import plan_rollback, roll_back_stack
from manager.stacks.status import inspect_stack
from manager.state.queries.stacks import list_revisions
from manager.upgrades.core.features import FeatureUnavailable
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import StackDefaults, StackRollbackRequest
from tests.fakes import small_cluster
from tests.unit.manager.stacks.harness import Shop, service, stack


def release(image, key=b"one"):
    return stack(service("web", image, secrets=("shop_key",)), key=key)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("level", "defaults"),
    [
        ("0.2.0", "0.3.0"),
        ("0.3.0", "0.3.0"),
        ("0.4.0", "0.4.0"),
        ("0.5.0", "0.5.0"),
        ("0.6.0", "0.6.0"),
    ],
)
def test_new_stack_records_the_level_and_keeps_it_at_every_other(shop, level, defaults):
    shop.set_level(CompatibilityLevel(level))
    assert get_settings(shop.view, "shop").Defaults == defaults
    shop.deploy(release("1"))

    for later in CompatibilityLevel:
        shop.set_level(later)
        shop.deploy(release(f"v{later}"))
        assert inspect_stack(shop.env, "shop").Defaults == defaults


def test_every_level_with_stacks_has_stack_defaults():
    assert [defaults.level for defaults in StackDefaults] == [*CompatibilityLevel][1:]


@pytest.mark.parametrize("defaults", StackDefaults)
def test_requested_defaults_override_the_level_and_last(shop, defaults):
    shop.set_level(CompatibilityLevel.V0_3)
    shop.deploy(release("1"), Defaults=defaults)

    shop.deploy(release("2"))

    assert inspect_stack(shop.env, "shop").Defaults is defaults


@pytest.mark.parametrize(
    ("level", "key"), [("0.3.0", b"one"), ("0.4.0", b"two"), ("0.5.0", b"two")]
)
def test_rollback_restores_the_secret_only_below_level_0_4(shop, level, key):
    shop.set_level(CompatibilityLevel(level))
    shop.deploy(release("1"))
    shop.deploy(release("2", b"two"))

    shop.roll_back()

    assert shop.images == {"web": ["1", "1"]}
    assert [data for data, is_newest in shop.secrets.items() if is_newest] == [key]


def test_second_rollback_undoes_the_first_at_level_0_3(shop):
    shop.set_level(CompatibilityLevel.V0_3)
    shop.deploy(release("1"))
    shop.deploy(release("2"))
    shop.roll_back()

    shop.roll_back()

    assert shop.images == {"web": ["2", "2"]}


def test_second_rollback_finds_no_earlier_revision_at_the_newest_level(shop):
    shop.deploy(release("1"))
    shop.deploy(release("2"))
    shop.roll_back()

    with pytest.raises(SkepError, match="earlier"):
        shop.roll_back()


def test_switch_from_the_defaults_0_4_replaces_no_task(shop):
    shop.deploy(release("1"), Defaults=StackDefaults.V0_4)
    task_ids = {task.id for task in shop.view.tasks}

    shop.deploy(release("1"), Defaults=StackDefaults.V0_5)

    assert inspect_stack(shop.env, "shop").Defaults is StackDefaults.V0_5
    assert {task.id for task in shop.view.tasks} == task_ids


def test_revision_of_other_commands_changes_records_the_stacks_defaults(shop):
    shop.deploy(release("1"))
    web = shop.get("web")
    changed = replace(web.spec, TaskTemplate=service("web", "by-hand").TaskTemplate)
    shop.call(update_service(shop.env, web.id, web.meta.version_index, changed))

    shop.deploy(release("2"))

    assert [revision.defaults for revision in list_revisions(shop.view, "shop")] == ["0.6.0"] * 3


def test_defaults_that_a_manager_cannot_decode_are_refused(monkeypatch):
    monkeypatch.setattr(small_cluster, "SCHEMA", 4)
    with closing(Shop()) as shop:
        with pytest.raises(FeatureUnavailable, match=r"the stack defaults of 0\.5\.0 need"):
            shop.deploy(release("1"), Defaults=StackDefaults.V0_5)

        assert (list_revisions(shop.view, "shop"), shop.services) == ([], [])


def test_plan_warns_of_a_switch_of_the_defaults_but_not_for_a_new_stack(shop):
    assert shop.plan(release("1"), Defaults=StackDefaults.V0_4).Warnings == []
    shop.deploy(release("1"), Defaults=StackDefaults.V0_4)

    (warning,) = shop.plan(release("1"), Defaults=StackDefaults.V0_5).Warnings

    assert "switches from the defaults 0.4.0 to 0.5.0" in warning


def test_rollback_passes_a_revision_that_only_switched_the_defaults(shop):
    for image in ("1", "2"):
        shop.deploy(release(image), Defaults=StackDefaults.V0_4)
    shop.deploy(release("2"), Defaults=StackDefaults.V0_5)

    shop.roll_back()

    assert shop.images == {"web": ["1", "1"]}
    assert inspect_stack(shop.env, "shop").Defaults is StackDefaults.V0_5


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", StackDefaults)
def test_rollback_passes_a_repeated_deploy_after_a_failed_one(shop, defaults):
    shop.crashing_images.add("broken")
    for image in ("1", "2", "broken", "2"):
        shop.deploy(release(image), Defaults=defaults)

    shop.roll_back()

    assert shop.images == {"web": ["1", "1"]}


def test_rollback_of_a_changed_secret_alone_keeps_the_code_and_names_the_remedy(shop):
    for spec in (release("1"), release("2"), release("2", b"two")):
        shop.deploy(spec)

    plan = shop.call(plan_rollback(shop.env, "shop", StackRollbackRequest()))
    response = shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))

    assert response.IsUnchanged
    assert plan.Warnings == response.Warnings
    assert "revision 2 differs only in secrets" in response.Warnings[-1]
    shop.roll_back(RestoreSecrets=True)
    assert shop.images == {"web": ["2", "2"]}
    assert [data for data, is_newest in shop.secrets.items() if is_newest] == [b"one"]


def test_rollback_to_an_equal_revision_only_warns_at_an_older_level(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    shop.crashing_images.add("broken")
    for image in ("1", "2", "broken", "2"):
        shop.deploy(release(image))

    response = shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))

    assert (response.IsUnchanged, shop.images) == (True, {"web": ["2", "2"]})
    assert "revision 2 equals the current one" in response.Warnings[-1]

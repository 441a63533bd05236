"""A plan's notes are new until a deploy has shown them."""

from __future__ import annotations

from contextlib import closing

import pytest
from msgspec.structs import replace

from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from tests.fakes import small_cluster
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack
from tests.unit.manager.stacks.releases import NOTE

OTHER = replace(NOTE, Message="another guess")
V1, V2 = stack(service("web")), stack(service("web", "v2"))


def list_new(shop: Shop) -> list[PlanNote]:
    return [n for n in shop.plan(V1, Notes=[NOTE, OTHER]).Notes if n.IsNew and n.Kind == "test"]


def test_shown_note_stays_old_through_quiet_deploys_and_rollbacks(shop: Shop) -> None:
    assert list_new(shop) == [NOTE, OTHER]
    assert NOTE in shop.start(V1, Notes=[NOTE], ShowsNotes=True).Notes
    shop.settle()
    assert list_new(shop) == [OTHER]
    shop.deploy(V2, Notes=[NOTE, OTHER])
    shop.roll_back()
    assert list_new(shop) == [OTHER]


def test_deploy_without_changes_records_its_notes_and_adds_no_revision(shop: Shop) -> None:
    shop.deploy(V1)
    before = shop.revision
    assert shop.start(V1, Notes=[NOTE, OTHER], ShowsNotes=True).IsUnchanged
    assert (list_new(shop), shop.revision) == ([], before)


def test_failed_deploy_repeats_its_new_notes(shop: Shop) -> None:
    shop.deploy(V1, Notes=[NOTE], ShowsNotes=True)
    state = shop.deploy(stack(service("web", BROKEN)), Notes=[NOTE, OTHER], ShowsNotes=True)
    assert (state, list_new(shop)) == (DeployState.ROLLED_BACK, [OTHER])


def test_beside_older_managers_only_changes_repeat_notes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(small_cluster, "SCHEMA", 4)
    with closing(Shop()) as shop:
        shop.deploy(V2, Notes=[NOTE], ShowsNotes=True, Defaults=StackDefaults.V0_4)
        assert list_new(shop) == [NOTE, OTHER]
        assert shop.deploy(V1, Notes=[NOTE], ShowsNotes=True) is DeployState.DEPLOYED
        assert list_new(shop) == []


def test_refusal_of_privileges_names_the_setting_of_nodes(shop: Shop) -> None:
    (error,) = shop.plan(stack(service("web", labels={"skep.host.privileged": "true"}))).Errors
    assert '`"allow-service-privileges": ["privileged"]` in daemon.json' in error

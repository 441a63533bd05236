"""A revision has a message, a commit, and its images."""

from __future__ import annotations

import pytest

from manager.stacks.manual_rollback import roll_back_stack
from manager.stacks.status import list_history
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stacks import MAX_MESSAGE_LENGTH, StackDefaults, StackRollbackRequest
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack


def test_history_has_the_notes_and_a_rollback_its_targets_commit(shop: Shop) -> None:
    shop.deploy(stack(service("web")), Message="first", CheckoutCommit="aaa")
    shop.deploy(stack(service("web", "v2")), Commit="bbb", CheckoutCommit="other")
    shop.deploy(stack(service("web", BROKEN)), Message="oops")

    shop.call(
        roll_back_stack(shop.env, "shop", StackRollbackRequest(Revision=1, Message="why"), SYSTEM)
    )

    assert [(r.Message, r.Commit, r.Images) for r in list_history(shop.env, "shop")] == [
        ("why", "aaa", {"shop_web": "v1"}),
        ("oops", "", {}),
        ("", "bbb", {"shop_web": "v2"}),
        ("first", "aaa", {"shop_web": "v1"}),
    ]


def test_stack_with_older_defaults_records_only_a_given_commit(shop: Shop) -> None:
    shop.deploy(stack(service("web")), CheckoutCommit="aaa", Defaults=StackDefaults.V0_3)
    shop.deploy(stack(service("web", "v2")), Commit="bbb")

    assert [revision.Commit for revision in list_history(shop.env, "shop")] == ["bbb", ""]


def test_message_without_a_change_gets_a_warning_and_replaces_no_other(shop: Shop) -> None:
    shop.deploy(stack(service("web")), Message="first")

    response = shop.start(stack(service("web")), Message="second")

    assert response.Warnings == ["there is no new revision, so the message is not recorded"]
    assert shop.revision.Message == "first"


@pytest.mark.parametrize(
    "notes",
    [
        {"Message": "x" * (MAX_MESSAGE_LENGTH + 1)},
        {"Commit": "two words"},
        {"CheckoutCommit": "\x1b[2J"},
        {"Commit": "a" * 101},
    ],
)
def test_invalid_notes_change_nothing(shop: Shop, notes: dict) -> None:
    with pytest.raises(InvalidArgument):
        shop.start(stack(service("web")), **notes)

    assert shop.services == []

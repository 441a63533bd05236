"""The homes of a replication group's members."""

from __future__ import annotations

import pytest

from manager.data.listing.core.removal import plan_removal
from manager.orchestrator.claims.operations import move_claim
from manager.state.queries.volume_ids import (
    find_backup_record,
    find_valid_backup,
)
from skep.api.errors import Conflict
from skep.api.types.data.volume_listing import VolumeRemoveRequest
from tests.unit.manager.data.groups import (
    ROWS,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import get_pending_reason, release_claims


def test_waiting_member_is_told_to_clone_and_not_to_restore(groups):
    groups.lose(lost := groups.home(1))

    assert get_pending_reason(groups, "db").endswith(
        f"bring the node back; or replace the member with `skep node recover host-{lost}`"
    )


@pytest.mark.slow_cases
@pytest.mark.parametrize("slot", [1, 2])
def test_release_of_a_volume_frees_the_whole_member_and_keeps_the_backups(groups, slot):
    groups.add_node()
    groups.lose(groups.home(slot))

    release_claims(groups, ROWS[slot])
    groups.wait(10)

    assert (groups.home(slot), groups.rows) == ("w4", ["new"] * 3)
    assert find_valid_backup(groups.view, find_backup_record(groups.view, "shop_rows", "shop"))


def test_release_is_refused_while_the_rest_of_the_group_may_lack_the_data(groups):
    groups.lose(groups.home(1))
    groups.lose(groups.home(2))

    with pytest.raises(Conflict, match="may have the last copy"):
        release_claims(groups, "shop_db.2")


def test_two_members_get_no_common_home(groups):
    groups.lose(groups.home(1))

    with pytest.raises(Conflict, match=r"is the home of shop_db\.2"):
        groups.call(move_claim(groups.env, "shop_rows", groups.home(2)))


def test_volume_of_a_member_is_not_removed(groups):
    with pytest.raises(Conflict, match=r"recover --member shop_db\.2"):
        plan_removal(groups.view, {}, VolumeRemoveRequest(Volume="shop_rows-2"))

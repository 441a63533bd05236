"""A replication group is one volume in lists, prunes and advice."""

import pytest

from manager.data.listing.core.members import join_members
from manager.data.listing.core.prune import plan_prune
from manager.data.listing.core.rows import compile_filters, group_volumes, render_rows
from manager.data.status.core.findings import list_advice
from manager.orchestrator.claims.operations import list_claims
from skep.api.compatibility import CompatibilityLevel
from skep.api.filters import Filters
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.data.volume_listing import CopyOutcome, CopyPruneRequest, MeasuredVolume
from tests.unit.manager.data.groups import ROWS, groups_fixture  # noqa: F401 - a fixture

STATES = {slot: f"shop_state-{slot}" for slot in ROWS}


def answer(groups, suffix="replaced-1"):
    """Return the nodes' volumes, each with a kept copy. A member's data has its slot's size."""
    return {
        groups.home(slot): [
            MeasuredVolume(Volume=ReportedVolume(Name=name, Owner="shop", CopyOf=of), Size=size)
            for own, size in ((ROWS[slot], slot), (STATES[slot], 100))
            for name, of in ((own, ""), (f"{own}.{suffix}", own))
        ]
        for slot in ROWS
    }


def list_rows(groups, answers):
    volumes = group_volumes(groups.view, answers)
    pairs = [*zip(render_rows(groups.view, volumes, 0), volumes, strict=True)]
    return [row for row, _ in join_members(groups.view, pairs)]


def prune(groups, answers, name):
    request = CopyPruneRequest(Volumes=[name])
    copies = plan_prune(groups.view, answers, request, groups.env.store.now_ns() + 10**12)
    return {c.Copy.Name for c in copies if c.Outcome is CopyOutcome.REMOVABLE}


def test_group_is_one_row_with_all_members_and_one_copy(groups):
    [row] = list_rows(groups, answer(groups))

    assert (row.Name, row.Size, len(row.Nodes)) == ("shop_rows", 3, 3)
    assert [(m.Name, m.Volumes, m.IsMissing) for m in row.Members] == [
        (f"shop_db.{slot}", [ROWS[slot], STATES[slot]], False) for slot in ROWS
    ]
    assert [copy.Name for copy in row.Copies if not copy.PartOf] == ["shop_rows.replaced-1"]
    assert compile_filters(Filters({"name": ["shop_state-2"]}))(row)
    assert {tuple(claim.GroupVolumes) for claim in list_claims(groups.env)} == {("shop_rows",)}


@pytest.mark.parametrize("slot", [1, 3])
def test_member_without_its_volumes_shows_in_the_row(groups, slot):
    [row] = list_rows(groups, answer(groups) | {groups.home(slot): []})

    assert row.Name == "shop_rows"
    assert [member.Name for member in row.Members if member.IsMissing] == [f"shop_db.{slot}"]


def test_prune_takes_the_copies_of_all_members_unless_it_names_another(groups):
    answers = answer(groups)

    assert len(prune(groups, answers, "shop_rows")) == 6
    assert prune(groups, answers, "shop_rows-2") == {"shop_rows-2.replaced-1"}


def test_copies_with_own_writes_go_only_by_the_name_of_their_first(groups):
    answers = answer(groups, "failed-1")

    assert prune(groups, answers, "shop_rows") == set()
    assert len(prune(groups, answers, "shop_rows.failed-1")) == 6


def test_older_level_keeps_the_volumes_apart(groups):
    groups.set_level(CompatibilityLevel.V0_5)

    assert len(list_rows(groups, answer(groups))) == 6
    assert prune(groups, answer(groups), "shop_rows") == {"shop_rows.replaced-1"}


@pytest.mark.slow
def test_advice_names_one_copy_of_a_member_that_has_returned(groups):
    lost = groups.home(2)
    groups.add_node()
    groups.lose(lost)
    [plan] = groups.recover(lost).Groups
    groups.reconnect(lost)
    groups.wait(10)

    [advice] = [advice for advice in list_advice(groups.view) if advice.Reason == "lost-copy"]

    assert advice.Names == [f"shop_rows-2.lost-{plan.OperationID[:8]}"]

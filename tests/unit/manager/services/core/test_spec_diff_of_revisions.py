"""The differences between two revisions."""

from __future__ import annotations

import pytest

from manager.services.core.spec_diff import diff_revisions
from skep.api.errors import NotFound
from skep.api.types.deploys.revisions import RevisionDiff
from skep.api.types.deploys.stacks import FieldChange
from skep.api.types.services import ServiceSpec

A, B = ServiceSpec(Labels={"tier": "a"}), ServiceSpec(Labels={"tier": "b"})
REVISIONS = {
    1: {"web": A},
    2: {"web": A, "db": A, "old": A},
    4: {"web": B, "db": A, "new": A},
}


def test_newest_revision_is_compared_with_the_previous_kept_one() -> None:
    diff = diff_revisions("stack shop", REVISIONS, 0, 0)

    assert (diff.From, diff.To) == (2, 4)
    assert [(change.Name, change.Action, change.Fields) for change in diff.Changes] == [
        ("new", "create", []),
        ("old", "remove", []),
        ("web", "update", [FieldChange("Labels.tier", "a", "b")]),
    ]


def test_newer_revision_can_be_compared_with_an_older_one() -> None:
    diff = diff_revisions("stack shop", REVISIONS, 4, 1)

    assert diff.Changes[-1].Fields == [FieldChange("Labels.tier", "b", "a")]


def test_oldest_revision_and_empty_history_have_no_changes() -> None:
    assert diff_revisions("stack shop", REVISIONS, 0, 1) == RevisionDiff(From=0, To=1, Changes=[])
    assert diff_revisions("stack shop", {}, 0, 0) == RevisionDiff(From=0, To=0, Changes=[])


@pytest.mark.parametrize(("old", "new"), [(3, 4), (1, 3), (-1, 0)])
def test_missing_revision_is_refused_with_the_kept_numbers(old: int, new: int) -> None:
    with pytest.raises(NotFound, match="it keeps 1, 2, 4"):
        diff_revisions("stack shop", REVISIONS, old, new)

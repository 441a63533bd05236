"""Which references a removal untags, and when it deletes the image."""

from __future__ import annotations

import pytest

from engine.images.core.image_removal import DependentContainer, is_single_reference, plan_removal
from skep.api.errors import Conflict
from skep.api.references import parse_normalized

DIGEST = f"sha256:{'a' * 64}"


def _removal(
    ref: str, names: list[str], *uses: DependentContainer, force: bool = False
) -> tuple[list[str], bool]:
    by_id = ref.startswith("sha256:")
    plan = plan_removal(
        ref, DIGEST, [parse_normalized(name) for name in names], uses, force=force, by_id=by_id,
        requested_reference=None if by_id else parse_normalized(ref),
    )  # fmt: skip
    return [name.familiar for name in plan.untag], plan.delete


def test_removing_the_last_tag_deletes_the_image() -> None:
    """The repository's digest references are removed with its last tag."""
    pulled = f"a@{DIGEST}"

    assert _removal("a:1", ["a:1", "b:1"]) == (["a:1"], False)
    assert _removal("a:1", ["a:1"]) == (["a:1"], True)
    assert _removal("a:1", ["a:1", pulled]) == (["a:1", pulled], True)
    assert _removal(DIGEST, ["a:1", "a:2"], force=True) == (["a:1", "a:2"], True)


def test_forced_untag_keeps_the_image_of_a_running_container() -> None:
    running = DependentContainer("c" * 64, running=True)

    assert _removal("a:1", ["a:1", "b:1"], running) == (["a:1"], False)
    assert _removal("a:1", ["a:1"], running, force=True) == (["a:1"], False)
    with pytest.raises(Conflict, match="cannot be forced"):
        _removal(DIGEST, ["a:1"], running, force=True)


def test_tag_and_digest_of_one_repository_are_a_single_reference() -> None:
    assert is_single_reference([parse_normalized(f"a@{DIGEST}"), parse_normalized("a:1")])
    assert not is_single_reference([parse_normalized(f"b@{DIGEST}"), parse_normalized("a:1")])
    assert not is_single_reference([])

"""Which names and layers a removal takes."""

from __future__ import annotations

import pytest

from api.errors import Conflict
from api.references import parse_normalized
from engine.core.images.image_removal import ContainerUse, is_single_reference, plan_removal

DIGEST = f"sha256:{'a' * 64}"


def _removal(
    ref: str, names: list[str], *uses: ContainerUse, force: bool = False
) -> tuple[list[str], bool]:
    by_id = ref.startswith("sha256:")
    plan = plan_removal(
        ref, DIGEST, [parse_normalized(name) for name in names], uses, force=force, by_id=by_id,
        named=None if by_id else parse_normalized(ref),
    )  # fmt: skip
    return [name.familiar for name in plan.untag], plan.delete


def test_the_last_name_takes_the_image_with_it() -> None:
    """One of two names only goes itself; digests of its repository go with the last tag."""
    pulled = f"a@{DIGEST}"

    assert _removal("a:1", ["a:1", "b:1"]) == (["a:1"], False)
    assert _removal("a:1", ["a:1"]) == (["a:1"], True)
    assert _removal("a:1", ["a:1", pulled]) == (["a:1", pulled], True)
    assert _removal(DIGEST, ["a:1", "a:2"], force=True) == (["a:1", "a:2"], True)


def test_a_used_image_keeps_its_layers_when_only_a_name_goes() -> None:
    """A forced untag under a running container leaves the image."""
    running = ContainerUse("c" * 64, running=True)

    assert _removal("a:1", ["a:1", "b:1"], running) == (["a:1"], False)
    assert _removal("a:1", ["a:1"], running, force=True) == (["a:1"], False)
    with pytest.raises(Conflict, match="cannot be forced"):
        _removal(DIGEST, ["a:1"], running, force=True)


def test_one_repository_is_one_name() -> None:
    """A tag and digests of the same repository count as one."""
    assert is_single_reference([parse_normalized(f"a@{DIGEST}"), parse_normalized("a:1")])
    assert not is_single_reference([parse_normalized(f"b@{DIGEST}"), parse_normalized("a:1")])
    assert not is_single_reference([])

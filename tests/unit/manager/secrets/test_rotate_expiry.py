"""A duration in `skep.expires` applies to every version, and a date only to its own."""

from __future__ import annotations

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.queries import list_history
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.deploys.contents import RotateResponse
from skep.api.types.secrets import SecretSpec
from skep.process.times import from_api_time
from tests.stateful.generated import deploy
from tests.unit.manager.stacks.harness import Shop


def _create(shop: Shop, expires: str) -> None:
    deploy(shop, SecretSpec(Name="key", Data=b"1", Labels={"skep.expires": expires}))
    shop.wait(10)


def _rotate(shop: Shop, data: bytes, expires: str = "") -> RotateResponse:
    return shop.call(
        rotate_secret_or_config(shop.env, SECRET, "key", data, SYSTEM, expires=expires)
    )


def _roll_back(shop: Shop) -> RotateResponse:
    return shop.call(roll_back_secret_or_config(shop.env, SECRET, "key", 0, SYSTEM))


def _list_dates(shop: Shop) -> list[str]:
    return [entry.ExpiresAt[:10] for entry in list_history(shop.env, SECRET, "key")]


def test_duration_starts_again_with_a_rotation_but_not_with_a_rollback(shop: Shop) -> None:
    _create(shop, "1h")
    _rotate(shop, b"2")
    _roll_back(shop)

    third, second, first = list_history(shop.env, SECRET, "key")

    assert from_api_time(second.ExpiresAt) - from_api_time(second.CreatedAt) == 3600 * 10**9
    assert third.ExpiresAt == first.ExpiresAt < second.ExpiresAt


def test_date_stays_with_its_version_and_the_rotation_says_so(shop: Shop) -> None:
    _create(shop, "2001-01-01")

    [warning] = _rotate(shop, b"2").Warnings

    assert warning.startswith("the date in skep.expires stays with the old version")
    assert _list_dates(shop) == ["", "2001-01-01"]


def test_rollback_returns_to_the_old_date_with_a_warning(shop: Shop) -> None:
    _create(shop, "2001-01-01")
    assert _rotate(shop, b"2", "2099-01-01").Warnings == []

    assert _roll_back(shop).Warnings == ["secret key expired at 2001-01-01T00:00:00Z"]
    assert _list_dates(shop) == ["2001-01-01", "2099-01-01", "2001-01-01"]


@pytest.mark.parametrize(("expires", "date"), [("", "2098-01-01"), ("2099-01-01", "2099-01-01")])
def test_unchanged_content_keeps_its_date_unless_one_is_given(shop, expires, date) -> None:
    _create(shop, "2098-01-01")

    _rotate(shop, b"1", expires)

    assert _list_dates(shop) == [date]


def test_invalid_expiry_refuses_the_rotation(shop: Shop) -> None:
    _create(shop, "2098-01-01")

    with pytest.raises(InvalidSpec, match="write a date"):
        _rotate(shop, b"2", "soon")

    assert _list_dates(shop) == ["2098-01-01"]

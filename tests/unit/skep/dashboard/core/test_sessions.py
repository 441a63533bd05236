"""The two halves of a session."""

from __future__ import annotations

import pytest

from skep.dashboard.core.sessions import PAD_BYTES, NoDashboardSession, join_token, split_token

TOKEN = "skep_00" + "5a" * 31
COOKIE, KEY = split_token(TOKEN, bytes(range(PAD_BYTES)))


def test_key_finds_its_cookie_among_those_of_other_ports() -> None:
    assert join_token(["é", "f" * 64, COOKIE], KEY) == TOKEN


def test_neither_half_contains_the_token() -> None:
    assert "5a5a" not in COOKIE + KEY


@pytest.mark.parametrize(
    ("cookie", "key"),
    [("", KEY), (COOKIE, ""), ("f" * 64, KEY), (COOKIE, KEY[:-1] + "z"), (COOKIE, KEY + "0")],
)
def test_missing_or_foreign_half_is_no_session(cookie: str, key: str) -> None:
    with pytest.raises(NoDashboardSession):
        join_token([cookie], key)

"""Principals on their way to another hop."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.access.principal import Principal, PrincipalKind, decode_principal, encode_principal
from skep.api.http.principals import build_principal_headers

principals = st.builds(
    Principal, st.sampled_from(PrincipalKind), st.text(), st.none() | st.integers(0, 1 << 32)
)


@given(principals)
def test_principal_survives_a_round_trip(principal: Principal) -> None:
    assert decode_principal(encode_principal(principal)) == principal


@given(principals)
def test_name_cannot_add_a_header(principal: Principal) -> None:
    lines = b"".join(b"%b: %b\r\n" % header for header in build_principal_headers(principal))

    assert [line.partition(b":")[0] for line in lines.splitlines()] == [
        b"skep-principal",
        b"skep-author",
    ]


def test_author_has_only_printable_characters() -> None:
    assert Principal(PrincipalKind.CERTIFICATE, " eve\r\nX: ä\0").author == "eve??X: ??"


@pytest.mark.parametrize("text", ["", "{", '{"kind":"passkey","name":"root"}'])
def test_missing_or_unknown_principal_is_unverified(text: str) -> None:
    assert decode_principal(text, "ann@host") == Principal(PrincipalKind.UNVERIFIED, "ann@host")

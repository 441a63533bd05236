"""The recognition of tokens and of the users' CA."""

from __future__ import annotations

import pytest

from skep.api.access.credentials import find_bearer_token, is_authority_name


@pytest.mark.parametrize(
    ("header", "token"),
    [
        (b"Bearer skep_1a", b"skep_1a"),
        (b"bearer   skep_1a ", b"skep_1a"),
        (b"Bearer eyJhbGciOi", None),
        (b"Basic skep_1a", None),
        (b"skep_1a", None),
        (b"", None),
    ],
)
def test_only_a_bearer_token_with_the_prefix_counts(header: bytes, token: bytes | None) -> None:
    assert find_bearer_token(header) == token


def test_authority_is_recognized_in_each_spelling_that_x509_equates() -> None:
    names = ["Skep users", " SKEP   Users", "Skep users 2", "ca"]

    assert list(map(is_authority_name, names)) == [True, True, False, False]

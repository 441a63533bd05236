"""Container names."""

from __future__ import annotations

import secrets

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.containers.core.names import InvalidName, check_name, random_name


@pytest.mark.parametrize("name", ["a1", "web.1", "a-b_c", "/web", "A" * 200])
def test_valid_name_is_returned_without_its_slash(name: str) -> None:
    """Old clients put a slash before the name."""
    assert name.lstrip("/") == check_name(name)


@pytest.mark.parametrize(
    "name", ["", "a", "-a", ".a", "a b", "a/b", "../x", "a\n", "\u00e4b", "a" * 256, "//a1"]
)
def test_invalid_name_is_refused_with_dockers_message(name: str) -> None:
    """Names are later used in paths, hostnames and prefixes."""
    with pytest.raises(InvalidName) as raised:
        check_name(name)

    assert raised.value.message == (
        f"Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
    )


@given(st.integers(0, 60))
def test_random_names_are_valid(attempt: int) -> None:
    name = random_name(secrets.randbelow, attempt)

    assert name == check_name(name)

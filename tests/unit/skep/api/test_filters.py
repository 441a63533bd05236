"""Parsing and matching of filters."""

from __future__ import annotations

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.filters import (
    Filters,
    InvalidFilter,
    parse_filters,
    passes_label_filters,
    to_prune_filters,
)

_VALUES = st.dictionaries(st.text(), st.lists(st.text()), max_size=4)


@given(_VALUES)
def test_list_form_is_parsed(values: dict[str, list[str]]) -> None:
    parsed = parse_filters(json.dumps(values))

    assert {key: tuple(dict.fromkeys(items)) for key, items in values.items()} == dict(parsed)


@given(_VALUES)
def test_map_form_equals_list_form(values: dict[str, list[str]]) -> None:
    old = {key: dict.fromkeys(items, True) for key, items in values.items()}

    assert dict(parse_filters(json.dumps(values))) == dict(parse_filters(json.dumps(old)))


@given(st.text())
def test_any_text_is_parsed_or_rejected(text: str) -> None:
    with suppress(InvalidArgument):
        parse_filters(text)


@pytest.mark.parametrize(
    "text", ["[]", "1", '{"a":1}', '{"a":[1]}', '{"a":{"b":1}}', "{", '{"a":"b"}', "[" * 10_000]
)
def test_other_forms_are_refused(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_filters(text)


def test_value_marked_false_still_filters() -> None:
    """Otherwise a prune with such a label would remove everything."""
    assert dict(parse_filters('{"a":{"x":true,"y":false,"z":null}}')) == {"a": ("x", "y", "z")}


def test_flag_ignores_values_marked_false() -> None:
    assert parse_filters('{"dangling":{"true":true,"false":false}}').flag("dangling") is True


@pytest.mark.parametrize(
    ("filters", "passes"),
    [
        ({"label": ["a", "b="]}, True),
        ({"label": ["a=2"]}, False),
        ({"label!": ["a"]}, False),
        ({"label!": ["a=2"]}, True),
        ({"label!": ["a", "b"]}, False),
        ({"label!": ["a", "c"]}, True),
        ({"label!": []}, False),
    ],
)
def test_label_filters_need_all_of_their_values(
    filters: dict[str, list[str]], passes: bool
) -> None:
    assert passes_label_filters({"a": "1", "b": ""}, filters) == passes


def test_unknown_key_is_refused_by_name() -> None:
    with pytest.raises(InvalidFilter, match=r"^invalid filter 'colour'$"):
        Filters({"label": ["x"], "colour": ["red"]}).check({"label"})


@pytest.mark.parametrize(
    ("values", "flag"), [(["1"], True), (["true"], True), (["0"], False), ([], None)]
)
def test_boolean_filter_is_parsed(values: list[str], flag: bool | None) -> None:
    assert flag is Filters({"dangling": values}).flag("dangling")


def test_invalid_boolean_filter_is_rejected() -> None:
    with pytest.raises(InvalidFilter, match=r"^invalid filter 'dangling=\[maybe\]'$"):
        Filters({"dangling": ["maybe"]}).flag("dangling")


@pytest.mark.parametrize(("level", "is_pruned"), [("0.2.0", False), ("0.3.0", True)])
def test_object_with_one_of_two_excluded_labels_follows_the_compatibility_level(
    level: str, *, is_pruned: bool
) -> None:
    filters = to_prune_filters(Filters({"label!": ["a", "b"]}), CompatibilityLevel(level))

    assert passes_label_filters({"a": "1"}, filters) is is_pruned
    assert passes_label_filters({"c": "1"}, filters)

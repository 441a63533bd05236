"""The output of `logs --details`."""

from __future__ import annotations

import pytest

from engine.logs.core.log_source import format_log_details
from skep.api.errors import InvalidArgument

LABELS = {"app": "web", "tier": "a b", "other": "x"}


def test_selected_labels_and_variables_are_sorted_and_encoded() -> None:
    """Docker's json-file driver, log-opts labels and env."""
    details = format_log_details({"labels": "tier,app", "env": "B"}, LABELS, ["B=1=2", "C=3"])

    assert details == b"B=1%3D2,app=web,tier=a+b "


def test_labels_regex_selects_labels() -> None:
    assert format_log_details({"labels-regex": "^ti"}, LABELS, []) == b"tier=a+b "


def test_no_details_give_a_single_space() -> None:
    """As Docker prints it."""
    assert format_log_details({}, LABELS, ["A=1"]) == b" "


def test_invalid_regex_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="error parsing regexp"):
        format_log_details({"env-regex": "("}, {}, [])


def test_patterns_have_the_syntax_of_go_and_do_not_backtrack() -> None:
    labels = {"a" * 100 + "!": "x", "abc": "y"}

    assert format_log_details({"labels-regex": r"^(\pL+)+\z"}, labels, []) == b"abc=y "

"""Patterns of stacks, and the names that they reserve."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.access.scopes import ScopeIndex
from skep.api.stack_patterns import covers_stack, matches_stack
from skep.api.types.auth.access import AccessScope


@pytest.mark.parametrize(
    "stack", ["pr", "pr-", "pr-1_db", "pr-A", "PR-1", "pr-1.x", "pr-1\n", "xpr-1", "pr-" + "1" * 61]
)
def test_pattern_matches_only_a_slug_after_its_prefix(stack):
    assert (matches_stack("pr-*", stack), covers_stack({"pr-*"}, stack)) == (False, False)


@given(st.text("a-_", max_size=3), st.text("a-_A", max_size=7))
def test_lookup_agrees_with_the_matcher(prefix, rest):
    pattern, stack = f"a{prefix}-*", f"a{rest}"

    assert covers_stack({pattern}, stack) == matches_stack(pattern, stack)


def test_pattern_covers_only_narrower_patterns():
    patterns = ("shop-pr-*", "shop-pr-a*", "shop-pr*", "shop-*", "*")

    assert [p for p in patterns if covers_stack({"shop-pr-*"}, p)] == ["shop-pr-*", "shop-pr-a*"]


@pytest.mark.parametrize(
    ("name", "stack"),
    [
        ("shop-pr-12_db", "shop-pr-12"),
        ("SHOP-PR-12_db", "shop-pr-12"),
        ("shop-pr-12-web", "shop-pr-12-web"),
        ("shop-proxy", "shop"),
        ("shop_pr-1", "shop"),
    ],
)
def test_pattern_reserves_its_names_against_a_shorter_stack(name, stack):
    scopes = [AccessScope(Name="shop"), AccessScope(Name="previews", Stacks=["shop-pr-*"])]

    assert ScopeIndex(scopes).find_reserving_stack(name) == stack

"""One file reads a stack's defaults, the cluster's level and the schema."""

import re
from functools import cached_property
from pathlib import Path

from manager.stacks import rules
from manager.stacks.rules import StackRules, read_rules

TESTS_A_VERSION = re.compile(
    r"behavior_changes|\.includes\(|\.schema\b|FIELDS|is_below|StackDefaults\.V|"
    r"is_change_disabled|keeps_old_behavior|has_stack_default|get_level"
)


def test_only_the_rules_test_a_level_defaults_or_schema():
    folder = Path(rules.__file__).parent
    files = [path for path in folder.rglob("*.py") if TESTS_A_VERSION.search(path.read_text())]

    assert files == [Path(rules.__file__)]


def test_new_stack_in_a_new_cluster_has_every_switch_on(shop):
    names = [name for name, rule in vars(StackRules).items() if isinstance(rule, cached_property)]

    assert {getattr(read_rules(shop.view, "shop"), name) for name in names} == {True}

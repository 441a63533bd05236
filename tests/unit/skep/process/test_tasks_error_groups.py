"""Exception groups unwrap the same way on every Python from 3.11.2 on."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from skep.api.errors import NotFound, SkepError, Unavailable
from skep.process.tasks import first_error, unwrap_group
from tests.support.source_packages import PACKAGES, find_source_files

_ROOT = Path(__file__).parents[4]


def test_first_error_of_nested_groups_is_returned() -> None:
    """The group's order counts: the first error caused the others."""
    inner = ExceptionGroup("inner", [NotFound("a"), Unavailable("b")])

    assert unwrap_group(ExceptionGroup("outer", [inner, ValueError("c")])) is inner.exceptions[0]
    assert first_error(ExceptionGroup("outer", [inner]), SkepError) is inner.exceptions[0]


def test_first_error_is_none_if_the_group_has_another_type() -> None:
    """An expected error must not hide a programming error in the same group."""
    assert first_error(ExceptionGroup("all", [NotFound("a"), ValueError("b")]), SkepError) is None


@pytest.mark.parametrize("package", [*PACKAGES, "bench"])
def test_nothing_is_raised_in_except_star(package: str) -> None:
    """Python before 3.11.4 wraps it into a group (cpython issue 103590)."""
    wrapped = [
        f"{path.relative_to(_ROOT)}:{inner.lineno}"
        for path in find_source_files("*.py", [package])
        if re.search(r"except\s*\*", source := path.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.TryStar)
        for handler in node.handlers
        for inner in ast.walk(handler)
        if isinstance(inner, ast.Raise)
    ]

    assert wrapped == []

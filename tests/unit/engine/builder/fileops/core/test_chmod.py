"""`--chmod`: octal and symbolic modes. Source: chmod(1p)."""

from __future__ import annotations

import pytest

from engine.builder.fileops.core.chmod import ChmodSpec, InvalidChmod


@pytest.mark.parametrize(
    ("text", "before", "after"),
    [
        ("755", 0o600, 0o755),
        ("0640", 0o777, 0o640),
        ("4755", 0o644, 0o4755),
        ("u+x", 0o644, 0o744),
        ("+x", 0o644, 0o755),
        ("a-w", 0o666, 0o444),
        ("go=", 0o777, 0o700),
        ("u=rw,go=r", 0o777, 0o644),
        ("g=u", 0o640, 0o660),
        ("o+g", 0o640, 0o644),
        ("u+s", 0o755, 0o4755),
        ("g+s,+t", 0o755, 0o3755),
        ("u=rwx", 0o4644, 0o744),
        ("ug+rw-x", 0o751, 0o661),
    ],
)
def test_octal_and_symbolic_modes_follow_chmod(text: str, before: int, after: int) -> None:
    assert oct(after) == oct(ChmodSpec(text).apply(before, is_directory=False))


@pytest.mark.parametrize(
    ("before", "is_directory", "after"),
    [(0o644, False, 0o644), (0o744, False, 0o755), (0o600, True, 0o755)],
)
def test_capital_x_applies_to_directories_and_executables(
    before: int, is_directory: bool, after: int
) -> None:
    assert oct(after) == oct(ChmodSpec("u=rwX,go=rX").apply(before, is_directory=is_directory))


def test_directory_keeps_its_set_group_id_when_permissions_are_set() -> None:
    assert ChmodSpec("u=rwx,go=rx").apply(0o2700, is_directory=True) == 0o2755


@pytest.mark.parametrize("text", ["888", "17777", "", "u", "u+q", "z+x", "u+x,", "+gx", "7 5"])
def test_invalid_mode_is_rejected_and_quoted(text: str) -> None:
    with pytest.raises(
        InvalidChmod, match=f"invalid chmod parameter: '{text}'".replace("+", r"\+")
    ):
        ChmodSpec(text)

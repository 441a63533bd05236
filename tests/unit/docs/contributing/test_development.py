"""Each unit test file mirrors the path of the code that it tests."""

from __future__ import annotations

from pathlib import Path

ROOT = Path(__file__).parents[4]
UNIT = ROOT / "tests/unit"


def has_code(test: Path) -> bool:
    """Return whether `test_NAME.py` or `test_NAME_ASPECT.py` matches a source path."""
    directory = ROOT / test.relative_to(UNIT).parent
    subject = f"{test.stem.removeprefix('test_')}_"
    return directory.is_dir() and any(
        subject.startswith(f"{entry.stem}_") for entry in directory.iterdir()
    )


def test_each_unit_test_is_named_for_the_code_at_its_path() -> None:
    """docs/contributing/development.md promises it."""
    orphans = [str(test) for test in UNIT.rglob("test_*.py") if not has_code(test)]

    assert orphans == []

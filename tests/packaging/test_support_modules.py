"""Test files share code through support modules, so that each can be changed or removed alone."""

from __future__ import annotations

from pathlib import PurePosixPath

from tests.suite.changed import read_importers


def test_no_file_imports_from_a_test_file():
    importers = read_importers()
    test_files = [file for file in importers if PurePosixPath(file).match("test_*.py")]

    assert "tests/packaging/test_support_modules.py" in test_files
    assert {file: importers[file] for file in test_files if importers[file]} == {}

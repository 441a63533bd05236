"""The command that verifies a backup file."""

from __future__ import annotations

import io
import json
import sys

import pytest

from manager import check_backup


@pytest.mark.parametrize("arguments", [[], ["first.backup", "second.backup"]])
def test_wrong_argument_count_prints_the_usage_as_an_error(arguments, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["check_backup", *arguments])
    monkeypatch.setattr(sys, "stdin", io.StringIO(""))

    assert check_backup.main() == 1
    assert json.loads(capsys.readouterr().out) == {
        "error": "usage: python -m manager.check_backup FILE"
    }

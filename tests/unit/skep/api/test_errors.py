"""The exact messages of errors, which clients match on.

Each row of tests/data/messages.csv has a class, its arguments, its status and its message.
"""

from __future__ import annotations

import csv
import importlib
import json
from pathlib import Path

import pytest

from skep.api.errors import SkepError

with (Path(__file__).parents[3] / "data" / "messages.csv").open() as _file:
    ROWS = list(csv.DictReader(_file))


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row["class"])
def test_error_has_expected_status_and_message(row: dict[str, str]) -> None:
    module, _, name = row["class"].partition(":")
    kind = getattr(importlib.import_module(module), name)

    error = kind(*json.loads(row["arguments"]))

    assert isinstance(error, SkepError)
    assert (int(row["status"]), row["message"]) == (error.http, error.message)

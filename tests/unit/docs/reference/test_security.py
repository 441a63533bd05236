"""Every test that tests/SECURITY.md names exists."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[4]


def test_every_named_test_exists() -> None:
    page = (ROOT / "tests/SECURITY.md").read_text()
    references = []
    for file, name in re.findall(r"`(tests/[\w/]+\.py)?::(\w+)`", page):
        references.append((file or references[-1][0], name))

    missing = [
        f"{file}::{name}"
        for file, name in references
        if not re.search(rf"^(async )?def {name}\(", (ROOT / file).read_text(), re.MULTILINE)
    ]

    assert references
    assert missing == []

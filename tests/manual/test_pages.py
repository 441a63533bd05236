"""Every block of the manual is run by a test, or says why it is not."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.integration.cluster.lan import run
from tests.manual.pages import PAGES, ROOT, example, read_blocks

_CALL = re.compile(r'example\(\s*"([\w.-]+)",\s*"([\w.-]+)"')


@pytest.mark.parametrize("page", PAGES)
def test_every_block_is_an_example_or_has_a_reason(page: str) -> None:
    blocks = read_blocks(page)

    unmarked = [
        block.line
        for block in blocks
        if not (block.name or block.reason or block.language == "text")
    ]

    assert unmarked == []
    assert 2 * len(blocks) == len(re.findall(r"^ *```", PAGES[page].read_text(), re.MULTILINE))


@pytest.mark.parametrize("page", PAGES)
def test_page_has_no_markers_of_a_merge_conflict(page: str) -> None:
    assert re.findall(r"^(?:<{7}|>{7}) .*", PAGES[page].read_text(), re.MULTILINE) == []


def test_every_example_is_used_by_a_test() -> None:
    used = {call for file in ROOT.glob("tests/**/*.py") for call in _CALL.findall(file.read_text())}

    named = {(page, block.name) for page in PAGES for block in read_blocks(page) if block.name}

    assert named - used == set()


def test_builder_settings_are_valid(tmp_path: Path) -> None:
    file = tmp_path / "daemon.json"
    file.write_text("{" + example("configuration.md", "builder") + "}")

    output = run(sys.executable, "-m", "agent", "daemon", "--validate", "--config-file", str(file))

    assert output == "configuration OK\n"

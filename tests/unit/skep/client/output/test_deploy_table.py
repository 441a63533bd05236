"""The live table of a deploy fits every terminal, and is redrawn in place."""

from __future__ import annotations

import argparse
import os
from functools import partial

import pytest

from skep.client.core.deploy_progress import ServiceRow
from skep.client.output import progress
from skep.client.output.deploy_table import format_deploy_table
from skep.client.output.terminal import measure_width

DB = ServiceRow(name="shop_db", tasks="1/1", state="ready", since_s=65)
WEB = ServiceRow(name="shop_web", tasks="1/3", state="starting", detail="1 of 3 tasks run")
MANY = [
    *(
        ServiceRow(name=f"a_long_name_of_a_stack_{n}", tasks="1/1", state="ready")
        for n in range(40)
    ),
    ServiceRow(name="shop_web", tasks="0/1", state="starting", detail="\x1b[2J\n漢字\t" * 30),
]


def test_wide_terminal_has_all_columns() -> None:
    assert format_deploy_table([DB, WEB], ["Phase: services"], 79, 20) == [
        "SERVICE    STATE      TASKS   TIME   PROGRESS",
        "shop_db    ready      1/1     1:05",
        "shop_web   starting   1/3            1 of 3 tasks run",
        "Phase: services",
    ]


def test_narrow_terminal_keeps_the_state_and_the_end_of_the_name() -> None:
    assert format_deploy_table(MANY[39:], [], 24, 20) == [
        "SERVICE         STATE",
        "...a_stack_39   ready",
        "shop_web        starting",
    ]


def test_short_terminal_shows_unfinished_services_and_counts_the_others() -> None:
    lines = format_deploy_table(MANY, ["Phase: services"], 79, 4)

    assert [lines[1].split()[0], *lines[2:]] == [
        "shop_web",
        "and 40 more: 40 ready",
        "Phase: services",
    ]


@pytest.mark.parametrize("height", [1, 2, 3, 5, 42, 43, 60])
def test_table_never_exceeds_the_terminal(height) -> None:
    for width in (1, 2, 9, 20, 45, 60, 200):
        lines = format_deploy_table(MANY, ["Run a command. " * 9], width, height)

        assert 0 < len(lines) <= height
        assert max(map(measure_width, lines)) <= width
        assert not {"\x1b", "\n", "\t"} & set("".join(lines))


def test_each_redraw_erases_the_lines_before_it_and_the_end_shows_all_services(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(progress, "is_terminal", lambda: True)
    monkeypatch.setattr(os, "get_terminal_size", lambda *_: os.terminal_size((80, 6)))
    display = progress.Progress(argparse.Namespace(quiet=False, format=""))

    for _ in range(2):
        display.draw(partial(format_deploy_table, MANY, []))
    display.show_elapsed(1)
    display.finish()

    first, _, rest = capfd.readouterr().out.partition("\x1b[4F\x1b[J")
    second, _, last = rest.partition("\x1b[5F\x1b[J")
    assert [text.count("\n") for text in (first, second, last)] == [4, 5, 42]

"""Read the code blocks of README.md and docs/, so that tests run them as they are written.

Each block has one of these on the line above its opening fence:

    <!-- example: NAME -->      a test runs it, and gets it by `example("PAGE.md", "NAME")`
    <!-- not run: REASON -->    it cannot run in a test

A block of the language `text` is a drawing or a program's output, and needs neither. Write the
call of `example` with literal strings: test_pages.py looks for it. `tests.manual.shell` runs
commands on a host.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.support.schedules import postpone_schedules

ROOT = Path(__file__).parents[2]
PAGES = {
    page.name: page
    for page in (
        *sorted(ROOT.glob("docs/*/*.md")),
        *ROOT.glob("docs/benchmarks.md"),
        ROOT / "README.md",
    )
    if page.parent.name != "decisions"
}
GENERATED_PAGES = {"commands.md", "labels.md", "metrics.md", "operations.md", "options.md"}
# Pointers at the paths that earlier releases print.
STUBS = {page for page in ROOT.glob("docs/*.md") if page.stem not in ("README", "benchmarks")}

_BLOCK = re.compile(
    r"^(?: *<!-- (?:example: (?P<name>\S+)|not run: (?P<reason>.+?)) -->\n)?"
    r" *```(?P<language>\w*)\n(?P<text>(?:.*\n)*?) *```$",
    re.MULTILINE,
)


@dataclass(frozen=True)
class Block:
    """A fenced block of a page, with its marker."""

    page: str
    line: int
    language: str
    name: str | None
    reason: str | None
    text: str


def read_blocks(page: str) -> list[Block]:
    """Return the blocks of a page, in order."""
    source = PAGES[page].read_text()
    return [
        Block(
            page,
            source.count("\n", 0, match.start()) + 1,
            match["language"],
            match["name"],
            match["reason"],
            textwrap.dedent(match["text"]),
        )
        for match in _BLOCK.finditer(source)
    ]


def to_anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def read_anchors(page: Path) -> set[str]:
    """Return the anchors of a page's headings. A comment in a code block is no heading."""
    return set(
        map(to_anchor, re.findall(r"^#+ (.*)", _BLOCK.sub("", page.read_text()), re.MULTILINE))
    )


def example(page: str, name: str, replace: Mapping[str, str] | None = None) -> str:
    """Return the text of a named block.

    `replace` fills in the values that a reader must fill in too, such as an address, or shortens a
    wait. Each of its keys must occur in the block. Nightly and hourly schedules are postponed.
    """
    [text] = [block.text for block in read_blocks(page) if block.name == name]
    for old, new in (replace or {}).items():
        assert old in text, f"{page}, example {name} does not contain {old!r}"
        text = text.replace(old, new)
    return postpone_schedules(text)

"""Users' text stays text for a CommonMark parser."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from skep.client.output.markdown import format_code, format_code_block, format_link
from tests.unit.skep.client.output.markdown_parser import PARSER

MARKUP = ["[a](//b.test)", "<img src=a>", "@all", "#1", "/merge", "`a`", "a`", "&lt;", "\\", "-->"]
PIECES = [*MARKUP, "```", "~~~", "\n", "\r", " ", "|", "\0", "\ud800", "\udcff", "ü" * 499]
TEXTS = st.lists(st.sampled_from(PIECES) | st.text(max_size=3), max_size=8).map("".join)


def parse_inline(text):
    _, inline, _ = PARSER.parse(text)
    return [(token.type, token.content) for token in inline.children]


@pytest.mark.parametrize("text", MARKUP)
def test_code_span_shows_markup_as_it_was_written(text):
    assert parse_inline(format_code(text)) == [("code_inline", text)]


@given(TEXTS)
@example("`\ud800`\ud800`")
def test_no_text_leaves_its_code_span(text):
    before, (kind, _), after = parse_inline(f"a {format_code(text)} b")

    assert (before, kind, after) == (("text", "a "), "code_inline", ("text", " b"))


@given(st.lists(TEXTS, max_size=5))
@example(["```", "/merge", "a\n/merge"])
def test_no_line_leaves_its_block_or_becomes_a_quick_action(lines):
    block = format_code_block(lines, "diff", 2000)

    kinds = [token.type for token in PARSER.parse(f"{block}\n\n---")]
    assert kinds == ["fence", "hr"]
    assert [line for line in block.splitlines() if line.startswith("/")] == []
    assert len(block.encode()) < 2050


@pytest.mark.parametrize(
    ("url", "kind"),
    [
        ("https://pr-12.example.com/a_b_/@c", "link_open"),
        ("http://10.0.0.1:8080", "link_open"),
        ("https://*.example.com", "code_inline"),
        ("https://a.test@b.test", "code_inline"),
        ("https://a.test/><img>", "code_inline"),
        ("javascript:a", "code_inline"),
    ],
)
def test_only_a_plain_web_address_becomes_a_link(url, kind):
    tokens = parse_inline(format_link(url))

    assert (tokens[0][0], "".join(text for _, text in tokens)) == (kind, url)

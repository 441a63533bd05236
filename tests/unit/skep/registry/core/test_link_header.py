"""Pagination by the Link header."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.registry.core.link_header import parse_next_page_query


@pytest.mark.parametrize(
    ("headers", "query"),
    [
        (['</v2/x/tags/list?last=b&n=2>; rel="next"'], "last=b&n=2"),
        (["<https://other.lan/v2/x/tags/list?next_page=t%3D>;rel=next"], "next_page=t%3D"),
        (['</a?p=0>; rel="prev", </a?p=2>; title="a, b"; rel="last next"'], "p=2"),
        (["</a?p=0>; rel=prev", "</a?p=2>; rel=next"], "p=2"),
        (["</a?p=0>; rel=nextish"], ""),
        (["</a>; rel=next"], ""),
        (["<//[?x>; rel=next"], ""),
        ([], ""),
    ],
)
def test_next_page_query_is_extracted(headers: list[str], query: str) -> None:
    assert query == parse_next_page_query(headers)


@given(st.text())
def test_link_parser_accepts_any_text(text: str) -> None:
    parse_next_page_query([text, f"<{text}>; rel=next"])

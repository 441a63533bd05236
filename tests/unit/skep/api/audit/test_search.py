"""Search the files of the audit log."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from skep.api.audit.core.query import AuditQuery, merge_pages
from skep.api.audit.core.record import format_time
from skep.api.audit.files import Series, SeriesWriter
from skep.api.audit.search import encode_query, parse_query, search_files
from skep.api.errors import InvalidArgument
from skep.api.http.query import Arguments, parse_pairs
from skep.api.types.auth.audit import AuditPage, AuditRecord


def build_record(second: int) -> AuditRecord:
    return AuditRecord(
        ID=str(second),
        Time=format_time(second * 10**9),
        User=("ann", "bob", "eve")[second % 3],
        Operation="ServiceUpdate",
        Object=f"web{second}",
        ObjectID=f"{second}" * 25,
        Result="succeeded",
    )


def parse(text: str | bytes) -> AuditQuery:
    return parse_query(Arguments(parse_pairs(text.encode() if isinstance(text, str) else text)))


@pytest.fixture
def series(tmp_path: Path) -> Series:
    files = Series(tmp_path, "daemon-requests", max_files=9, max_file_bytes=700)
    for second in range(1, 10):
        SeriesWriter(files).append(msgspec.json.encode(build_record(second)) + b"\n")
    return files


@pytest.mark.parametrize(
    ("query", "ids", "has_more"),
    [
        ("", "987654321", False),
        ("limit=2", "98", True),
        ("user=ann&limit=3", "963", False),
        ("user=ann&user=bob&until=7", "6431", False),
        ("since=4&until=6.5", "654", False),
        ("user=an", "", False),
        ("object=web2&object=333333333333&object=4", "32", False),
        ("until=999999999999", "987654321", False),
        ("until=0", "", False),
    ],
)
async def test_search_returns_the_newest_matches(
    series: Series, query: str, ids: str, has_more: bool
) -> None:
    page = await search_files([series], parse(query))

    assert ("".join(record.ID for record in page.Records), page.HasMore) == (ids, has_more)
    assert parse(encode_query(parse(query))) == parse(query)


async def test_damaged_line_is_reported_and_unknown_field_is_ignored(series: Series) -> None:
    newer = msgspec.to_builtins(build_record(10)) | {"Later": 1}
    SeriesWriter(series).append(b"\0\xff\n" + msgspec.json.encode(newer) + b"\n")

    page = await search_files([series], parse(""))

    path = series.get_path(series.list_numbers()[-1])
    assert (len(page.Records), page.Warnings) == (10, [f"{path} has damaged lines"])


@pytest.mark.parametrize("query", ["limit=0", "limit=1001", "since=yesterday"])
def test_invalid_search_is_refused(query: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid value"):
        parse(query)


def test_merged_page_has_no_gap_where_a_node_left_records_out() -> None:
    cut = AuditPage(Records=[build_record(5)], HasMore=True)
    whole = AuditPage(Records=[build_record(6), build_record(3)])

    page = merge_pages([cut, whole], limit=10)

    assert ([record.ID for record in page.Records], page.HasMore) == (["6", "5"], True)

"""Search terms, limits, filters and responses."""

from __future__ import annotations

import pytest

from skep.api.errors import InvalidArgument
from skep.registry.core.search import (
    SearchResult,
    build_search_query,
    check_filters,
    matches_filters,
    parse_search_results,
    split_term,
)


@pytest.mark.parametrize(
    ("term", "expected"),
    [
        ("busybox", ("docker.io", "busybox")),
        ("ann/app", ("docker.io", "ann/app")),
        ("docker.io/library/nginx", ("docker.io", "nginx")),
        ("localhost:5000/app", ("localhost:5000", "app")),
        ("registry.test/ann/app", ("registry.test", "ann/app")),
    ],
)
def test_term_may_start_with_a_registry(term: str, expected: tuple[str, str]) -> None:
    assert split_term(term) == expected


@pytest.mark.parametrize("term", ["", "https://registry.test/app"])
def test_empty_term_or_url_is_rejected(term: str) -> None:
    with pytest.raises(InvalidArgument):
        split_term(term)


def test_limit_is_at_most_100() -> None:
    assert build_search_query("a b", 0) == "q=a+b&n=25"
    with pytest.raises(InvalidArgument, match=r"limit 101 is outside the range of \[1, 100\]"):
        build_search_query("a", 101)


def test_filters_select_by_stars_and_official_flag() -> None:
    results = parse_search_results(
        b'{"results":[{"name":"a","star_count":9,"is_official":true},{"name":"b","star_count":1}]}'
    )

    def names(**filters: list[str]) -> list[str]:
        api_filters = {key.replace("_", "-"): values for key, values in filters.items()}
        check_filters(api_filters)
        return [result.name for result in results if matches_filters(result, api_filters)]

    assert names() == ["a", "b"]
    assert ["a"] == names(stars=["3"]) == names(is_official=["true"])
    assert names(is_official=["false"]) == ["b"]


@pytest.mark.parametrize(
    "filters", [{"colour": ["red"]}, {"stars": ["-1"]}, {"is-official": ["x"]}]
)
def test_unknown_filters_and_invalid_values_are_rejected(filters: dict[str, list[str]]) -> None:
    with pytest.raises(InvalidArgument, match="invalid filter"):
        check_filters(filters)


def test_response_parser_tolerates_null_and_rejects_malformed_json() -> None:
    assert parse_search_results(b'{"results":null}') == []
    with pytest.raises(InvalidArgument, match="malformed"):
        parse_search_results(b"<html>")
    assert parse_search_results(b'{"results":[{"name":"x","other":1}]}')[0] == SearchResult(
        name="x"
    )

"""Search a registry: build the request, and parse the response.

Source:  registry API v1, `GET /v1/search`, which Docker Hub and a few other registries serve.
         API v2 has no search endpoint.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from urllib.parse import urlencode

import msgspec
from msgspec import Struct, field

from skep.api.errors import InvalidArgument, Unsupported
from skep.api.references import DEFAULT_DOMAIN

_DEFAULT_LIMIT = 25
_MAX_LIMIT = 100
_FILTERS = frozenset({"is-automated", "is-official", "stars"})


class SearchNotSupported(Unsupported):
    """The registry does not support search."""

    def __init__(self, domain: str, status: int) -> None:
        super().__init__(
            f"registry {domain} does not support search (/v1/search returned {status}): list its "
            "repositories another way, such as with /v2/_catalog"
        )


class SearchResult(Struct, frozen=True):
    """A repository that matches the search term."""

    star_count: int = 0
    is_official: bool = False
    name: str = ""
    is_automated: bool = False
    description: str = ""


class _SearchResponse(Struct):
    results: list[SearchResult] | None = field(default=None)


def split_term(term: str) -> tuple[str, str]:
    """Return (domain, term) of a search: `host:5000/term` or `term`.

    Errors:  InvalidArgument.
    """
    if not term:
        raise InvalidArgument("invalid search term: it is empty")
    if "://" in term:
        raise InvalidArgument(f"invalid repository name: repository name ({term}) has a scheme")
    first, slash, rest = term.partition("/")
    is_domain = "." in first or ":" in first or first == "localhost"
    if not slash or not is_domain:
        return DEFAULT_DOMAIN, term
    domain = DEFAULT_DOMAIN if first in {"index.docker.io", "docker.io"} else first
    return domain, rest.removeprefix("library/") if domain == DEFAULT_DOMAIN else rest


def build_search_query(term: str, limit: int) -> str:
    """Return the query string. Errors: InvalidArgument when the limit is out of range."""
    if not 0 <= limit <= _MAX_LIMIT:
        raise InvalidArgument(f"limit {limit} is outside the range of [1, {_MAX_LIMIT}]")
    return urlencode({"q": term, "n": limit or _DEFAULT_LIMIT})


def parse_search_results(document: bytes) -> list[SearchResult]:
    """Parse a search response. Errors: InvalidArgument."""
    try:
        return msgspec.json.decode(document, type=_SearchResponse).results or []
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"the registry's response is malformed: {error}") from error


def check_filters(filters: Mapping[str, Collection[str]]) -> None:
    """Reject unknown filters and invalid values.

    Errors:  InvalidArgument.
    """
    unknown = sorted(set(filters) - _FILTERS)
    if unknown:
        raise InvalidArgument(f"invalid filter '{unknown[0]}'")
    for key in ("is-automated", "is-official"):
        for value in filters.get(key, ()):
            if value.lower() not in {"true", "false", "1", "0"}:
                raise InvalidArgument(f"invalid filter '{key}={[value]}'")
    for value in filters.get("stars", ()):
        if not value.isdecimal():
            raise InvalidArgument(f"invalid filter 'stars={[value]}'")


def matches_filters(result: SearchResult, filters: Mapping[str, Collection[str]]) -> bool:
    """Return whether a result passes the filters, which `check_filters` has validated."""

    def matches_flag(key: str, *, actual: bool) -> bool:
        return all(actual is (value.lower() in {"true", "1"}) for value in filters.get(key, ()))

    return (
        matches_flag("is-automated", actual=result.is_automated)
        and matches_flag("is-official", actual=result.is_official)
        and all(result.star_count >= int(value) for value in filters.get("stars", ()))
    )

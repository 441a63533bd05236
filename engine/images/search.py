"""Search a registry for images."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from engine.images.env import ImagesEnv
from skep.api.types.registry import AuthConfig
from skep.registry.core.search import (
    SearchResult,
    build_search_query,
    check_filters,
    matches_filters,
    split_term,
)


async def search(
    env: ImagesEnv,
    term: str,
    limit: int,
    filters: Mapping[str, Collection[str]],
    auth: AuthConfig | None,
) -> list[SearchResult]:
    """Search Docker Hub, or the registry named before the first slash.

    A `limit` of 0 selects the default.
    Errors:  InvalidArgument, SearchNotSupported, Internal (network or registry error).
    """
    check_filters(filters)
    domain, repository_term = split_term(term)
    await env.check_registry(domain)
    results = await env.registry.search(domain, build_search_query(repository_term, limit), auth)
    return [result for result in results if matches_filters(result, filters)]

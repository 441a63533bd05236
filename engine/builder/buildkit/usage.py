"""The build cache as BuildKit's clients list and prune it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from api.errors import InvalidArgument
from engine.builder.buildkit.progress import moment
from engine.builder.cache.core.usage import CacheUsage, PruneRule
from protos.buildkit.control_pb2 import PruneRequest, UsageRecord

_FILTER = re.compile(r"([a-z]+)(?:(==|~=)(.*))?")


def to_record(entry: CacheUsage) -> UsageRecord:
    """Return an entry as it is listed."""
    return UsageRecord(
        ID=entry.id,
        Mutable=entry.is_mutable,
        InUse=entry.is_in_use,
        Size=entry.size,
        CreatedAt=moment(entry.created_ns),
        LastUsedAt=moment(entry.used_ns),
        UsageCount=entry.uses,
        Description=entry.description,
        RecordType=entry.kind,
        Shared=entry.is_shared,
        Parents=entry.parents,
    )


def to_rule(request: PruneRequest) -> PruneRule:
    """Return what a client wants pruned. Errors: InvalidArgument."""
    return PruneRule(
        filters=to_filters(request.filter),
        all=request.all,
        keep_ns=request.keepDuration,
        reserved_bytes=request.reservedSpace,
        max_used_bytes=request.maxUsedSpace,
        min_free_bytes=request.minFreeSpace,
    )


def to_filters(texts: Iterable[str]) -> Mapping[str, list[str]]:
    """Return filters such as `type==regular,inuse` by name. Errors: InvalidArgument."""
    found: dict[str, list[str]] = {}
    for text in filter(None, ",".join(texts).split(",")):
        parts = _FILTER.fullmatch(text)
        if parts is None:
            raise InvalidArgument(f"invalid filter '{text}'")
        found.setdefault(parts[1], []).extend([parts[3]] if parts[2] else [])
    return found

"""Convert the messages of `DiskUsage` and `Prune` to and from the cache's types."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from engine.builder.buildkit.progress import to_timestamp
from engine.builder.cache.core.usage import CacheUsage, PruneRule
from protos.buildkit.control_pb2 import PruneRequest, UsageRecord
from skep.api.errors import InvalidArgument

_FILTER = re.compile(r"([a-z]+)(?:(==|~=)(.*))?")


def to_usage_record(entry: CacheUsage) -> UsageRecord:
    """Convert a cache entry to its protobuf message."""
    return UsageRecord(
        ID=entry.id,
        Mutable=entry.is_mutable,
        InUse=entry.is_in_use,
        Size=entry.size,
        CreatedAt=to_timestamp(entry.created_ns),
        LastUsedAt=to_timestamp(entry.used_ns),
        UsageCount=entry.uses,
        Description=entry.description,
        RecordType=entry.kind,
        Shared=entry.is_shared,
        Parents=entry.parents,
    )


def to_prune_rule(request: PruneRequest) -> PruneRule:
    """Convert a prune request to a rule. Errors: InvalidArgument."""
    return PruneRule(
        filters=parse_filters(request.filter),
        all=request.all,
        keep_ns=request.keepDuration,
        reserved_bytes=request.reservedSpace,
        max_used_bytes=request.maxUsedSpace,
        min_free_bytes=request.minFreeSpace,
    )


def parse_filters(texts: Iterable[str]) -> Mapping[str, list[str]]:
    """Parse filters such as `type==regular,inuse` into values by name. Errors: InvalidArgument."""
    filters: dict[str, list[str]] = {}
    for text in filter(None, ",".join(texts).split(",")):
        match = _FILTER.fullmatch(text)
        if match is None:
            raise InvalidArgument(f"invalid filter '{text}'")
        filters.setdefault(match[1], []).extend([match[3]] if match[2] else [])
    return filters

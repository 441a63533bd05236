"""Convert the query parameters of `POST /build` and `POST /build/prune` to the builder's types.

Source:  Engine API 1.56, ImageBuild and BuildPrune, plus undocumented values that Docker accepts.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, TypeVar

import msgspec

from engine.builder.attestations.core.options import parse_attestations
from engine.builder.cache.core.usage import PruneRule
from engine.builder.classic.build import ContextSource
from engine.builder.plan.export_options import check_exporter
from engine.builder.plan.options import (
    CONTEXT,
    HOSTNAME,
    BuildOptions,
    ContextKind,
    StepLimits,
    detect_context_kind,
)
from engine.builder.requests import BuildRequest, CacheEntry, Export
from engine.images.core.image_filters import parse_until_filter
from engine.images.core.image_names import check_not_ambiguous
from engine.images.core.platform import parse_platform
from skep.api.errors import InvalidArgument
from skep.api.go_json import decode_like_go
from skep.api.http.query import Query
from skep.api.ids import new_id
from skep.api.references import InvalidReference, parse_normalized
from skep.registry.core.manifest import OciPlatform

T = TypeVar("T")

_DEFAULT_NETWORKS = frozenset({"", "default", "bridge"})


class _Ulimit(msgspec.Struct, rename={"name": "Name", "soft": "Soft", "hard": "Hard"}):
    name: str = ""
    soft: int = 0
    hard: int = 0


class _Output(msgspec.Struct, rename={"kind": "Type", "attributes": "Attrs"}):
    kind: str = ""
    attributes: dict[str, str] | None = None


def parse_build_request(query: Query, native_platform: OciPlatform) -> BuildRequest:
    """Return the build that a query describes. Errors: InvalidArgument."""
    if query.boolean("squash"):
        raise InvalidArgument("squash is not supported: copy the result into a separate stage")
    if query.text("securityopt"):
        raise InvalidArgument("The daemon on this platform does not support setting security "
                              "options on build")  # fmt: skip
    _check_builder_parameters(query)
    remote = query.text("remote") if parse_context_source(query) is ContextSource.BODY else ""
    options = _parse_options(query, native_platform)
    attestations = parse_attestations(
        {
            f"build-arg:{name}": value
            for name, value in options.build_args.items()
            if value is not None
        }
    )
    dockerfile = query.text("dockerfile")
    return BuildRequest(
        ref=query.text("buildid") or new_id(),
        options=replace(options, sbom_generator=attestations.sbom_generator),
        attestations=attestations,
        dockerfile="Dockerfile" if dockerfile in {"", "."} else dockerfile,
        dockerfile_dir=CONTEXT if remote else "dockerfile",
        context=remote,
        warnings=_list_warnings(query),
        cache_from=tuple(
            CacheEntry(kind="registry", attributes={"ref": reference})
            for reference in _parse_json(query, "cachefrom", list[str]) or ()
        ),
    )


def _list_warnings(query: Query) -> tuple[str, ...]:
    if query.text("version") != "2" and query.text("rm") and not query.boolean("rm"):
        return ("rm=false has no effect: the steps of a build leave no containers",)
    return ()


def _check_builder_parameters(query: Query) -> None:
    """Reject an unknown builder version or isolation, and a missing `session` or `buildid`."""
    if query.text("version") not in {"", "1", "2"}:
        raise InvalidArgument(f'invalid version "{query.text("version")[:64]}": use 1 or 2')
    if query.text("isolation").lower() not in {"", "default"}:
        raise InvalidArgument(f'unsupported isolation: "{query.text("isolation")[:64]}"')
    source = parse_context_source(query)
    if source is ContextSource.SESSION and not query.text("session"):
        raise InvalidArgument("could not access local files without session")
    if source is ContextSource.UPLOAD_REQUEST and not query.text("buildid"):
        raise InvalidArgument("remote=upload-request needs a buildid")


def _parse_context_kind(query: Query) -> ContextKind:
    source = parse_context_source(query)
    if source is ContextSource.SESSION:
        return ContextKind.LOCAL
    if query.text("version") != "2":
        return ContextKind.CLASSIC
    remote = query.text("remote") if source is ContextSource.BODY else ""
    return detect_context_kind(remote) if remote else ContextKind.ARCHIVE


def parse_prune_rule(query: Query, now_ns: int) -> PruneRule:
    """Return the rule for pruning the build cache. Errors: InvalidArgument."""
    filters = dict(query.filters())
    until = (*filters.pop("until", ()), *filters.pop("unused-for", ()))
    until_ns = parse_until_filter({"until": until}, now_ns)
    return PruneRule(
        filters=filters,
        all=query.boolean("all"),
        keep_ns=0 if until_ns is None else max(0, now_ns - until_ns),
        reserved_bytes=query.integer("reserved-space") or query.integer("keep-storage"),
        max_used_bytes=query.integer("max-used-space"),
        min_free_bytes=query.integer("min-free-space"),
    )


def parse_context_source(query: Query) -> ContextSource:
    """Return the source of the build context."""
    try:
        return ContextSource(query.text("remote"))
    except ValueError:
        return ContextSource.BODY


def parse_exporters(query: Query) -> tuple[Export, ...]:
    """Parse `outputs` and the tags in `t` into exporters; the default is the image store.

    Errors:  InvalidArgument.
    """
    names = ",".join(dict.fromkeys(_parse_tag(tag) for tag in query.texts("t") if tag))
    outputs = _parse_json(query, "outputs", list[_Output]) or [_Output("moby")]
    name_attribute = {"name": names} if names else {}
    exports = tuple(
        Export(
            kind=output.kind,
            attributes={"name": "", **(output.attributes or {}), **name_attribute},
            index=index,
        )
        for index, output in enumerate(outputs)
        if output.kind != "cacheonly"
    )
    for export in exports:
        check_exporter(export.kind, export.attributes)
    return exports


def _parse_tag(tag: str) -> str:
    reference = parse_normalized(tag)
    if reference.digest:
        raise InvalidReference("build tag cannot contain a digest")
    return str(check_not_ambiguous(reference).with_default_tag())


def _parse_options(query: Query, native_platform: OciPlatform) -> BuildOptions:
    network = query.text("networkmode")
    platform = query.text("platform")
    build_args = _parse_json(query, "buildargs", dict[str, str | None]) or {}
    return BuildOptions(
        target=query.text("target"),
        build_args=build_args,
        hostname=build_args.get(HOSTNAME) or "",
        context_kind=_parse_context_kind(query),
        export_stages=query.text("version") != "2",
        labels=_parse_json(query, "labels", dict[str, str]) or {},
        platforms=(parse_platform(platform, native_platform),) if platform else (),
        no_cache=() if query.boolean("nocache") else None,
        pull=query.boolean("pull"),
        add_hosts=tuple(_parse_extra_host(entry) for entry in query.texts("extrahosts") if entry),
        network="" if network in _DEFAULT_NETWORKS else network,
        allow_host_network=True,
        limits=_parse_limits(query),
    )


def _parse_extra_host(entry: str) -> tuple[str, str]:
    name, colon, address = entry.partition(":")
    if not name or not colon or not address:
        raise InvalidArgument(f'bad format for add-host: "{entry[:200]}"')
    return name, address


def _parse_limits(query: Query) -> StepLimits:
    ulimits = _parse_json(query, "ulimits", list[_Ulimit]) or []
    return StepLimits(
        shm_bytes=query.integer("shmsize"),
        memory_bytes=query.integer("memory"),
        memory_swap_bytes=query.integer("memswap"),
        cpu_shares=query.integer("cpushares"),
        cpu_period_us=query.integer("cpuperiod"),
        cpu_quota_us=query.integer("cpuquota"),
        cpuset_cpus=query.text("cpusetcpus"),
        cpuset_mems=query.text("cpusetmems"),
        cgroup_parent=query.text("cgroupparent"),
        ulimits=tuple((ulimit.name, ulimit.soft, ulimit.hard) for ulimit in ulimits),
    )


def _parse_json(query: Query, name: str, value_type: type[T]) -> T | None:
    """Parse a JSON parameter; return None if it is missing. Errors: InvalidArgument."""
    text = query.text(name)
    if not text:
        return None
    try:
        value: Any = decode_like_go(text, value_type | None)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"error reading {name}: {error}") from error
    return value  # type: ignore[no-any-return]  # the decoder checked the type

"""Convert the arguments of `POST /build` and `POST /build/prune` to the builder's types.

Source:  Engine API 1.56, ImageBuild and BuildPrune, and what current Docker accepts besides.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, TypeVar

import msgspec

from api.errors import InvalidArgument
from api.go_json import decode_like_go
from api.http.query import Query
from api.ids import new_id
from api.references import InvalidReference, parse_normalized
from engine.builder.attestations.core.options import parse_attestations
from engine.builder.cache.core.usage import PruneRule
from engine.builder.classic.build import FilesFrom
from engine.builder.plan.builtin_args import HOSTNAME
from engine.builder.plan.export_options import check_exporter
from engine.builder.plan.options import (
    CONTEXT,
    BuildOptions,
    ContextKind,
    StepLimits,
    remote_context_kind,
)
from engine.builder.requests import BuildRequest, CacheEntry, Export
from engine.core.images.image_filters import read_until
from engine.core.images.image_names import check_new
from engine.core.images.manifest import Platform
from engine.core.images.platform import parse_platform

T = TypeVar("T")

_OWN_NETWORK = frozenset({"", "default", "bridge"})


class _Ulimit(msgspec.Struct, rename={"name": "Name", "soft": "Soft", "hard": "Hard"}):
    name: str = ""
    soft: int = 0
    hard: int = 0


class _Output(msgspec.Struct, rename={"kind": "Type", "attributes": "Attrs"}):
    kind: str = ""
    attributes: dict[str, str] | None = None


def build_request(query: Query, machine: Platform) -> BuildRequest:
    """Return the build that a query describes. Errors: InvalidArgument."""
    if query.boolean("squash"):
        raise InvalidArgument("squash is not supported: copy the result into a stage of its own")
    if query.text("securityopt"):
        raise InvalidArgument("The daemon on this platform does not support setting security "
                              "options on build")  # fmt: skip
    _check_protocol(query)
    remote = query.text("remote") if files_from(query) is FilesFrom.BODY else ""
    options = _options(query, machine)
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
        cache_from=tuple(
            CacheEntry(kind="registry", attributes={"ref": reference})
            for reference in _json(query, "cachefrom", list[str]) or ()
        ),
    )


def _check_protocol(query: Query) -> None:
    """Refuse a build whose files cannot arrive, or that wants another builder."""
    if query.text("version") not in {"", "1", "2"}:
        raise InvalidArgument(f'invalid version "{query.text("version")[:64]}": use 1 or 2')
    if query.text("isolation").lower() not in {"", "default"}:
        raise InvalidArgument(f'unsupported isolation: "{query.text("isolation")[:64]}"')
    files = files_from(query)
    if files is FilesFrom.SESSION and not query.text("session"):
        raise InvalidArgument("could not access local files without session")
    if files is FilesFrom.OTHER_REQUEST and not query.text("buildid"):
        raise InvalidArgument("remote=upload-request needs a buildid")


def _context_kind(query: Query) -> ContextKind:
    files = files_from(query)
    if files is FilesFrom.SESSION:
        return ContextKind.LOCAL
    if query.text("version") != "2":
        return ContextKind.CLASSIC
    remote = query.text("remote") if files is FilesFrom.BODY else ""
    return remote_context_kind(remote) if remote else ContextKind.ARCHIVE


def prune_rule(query: Query, now_ns: int) -> PruneRule:
    """Return the rule for pruning the build cache. Errors: InvalidArgument."""
    wanted = dict(query.filters())
    moments = {"until": (*wanted.pop("until", ()), *wanted.pop("unused-for", ()))}
    until_ns = read_until(moments if moments["until"] else {}, now_ns)
    return PruneRule(
        filters=wanted,
        all=query.boolean("all"),
        keep_ns=0 if until_ns is None else max(0, now_ns - until_ns),
        reserved_bytes=query.integer("reserved-space") or query.integer("keep-storage"),
        max_used_bytes=query.integer("max-used-space"),
        min_free_bytes=query.integer("min-free-space"),
    )


def files_from(query: Query) -> FilesFrom:
    """Return the source of a build's files."""
    remote = query.text("remote")
    return FilesFrom(remote) if remote in {each.value for each in FilesFrom} else FilesFrom.BODY


def build_exports(query: Query) -> tuple[Export, ...]:
    """Return the exports to the image store, one for each requested name.

    Errors:  InvalidArgument.
    """
    names = ",".join(dict.fromkeys(_name(text) for text in query.texts("t") if text))
    outputs = _json(query, "outputs", list[_Output]) or [_Output("moby")]
    tags = {"name": names} if names else {}
    exports = tuple(
        Export(
            kind=output.kind, attributes={"name": "", **(output.attributes or {}), **tags}, index=at
        )
        for at, output in enumerate(outputs)
        if output.kind != "cacheonly"
    )
    for export in exports:
        check_exporter(export.kind, export.attributes)
    return exports


def _name(text: str) -> str:
    reference = parse_normalized(text)
    if reference.digest:
        raise InvalidReference("build tag cannot contain a digest")
    return str(check_new(reference).with_default_tag())


def _options(query: Query, machine: Platform) -> BuildOptions:
    network = query.text("networkmode")
    platform = query.text("platform")
    arguments = _json(query, "buildargs", dict[str, str | None]) or {}
    return BuildOptions(
        target=query.text("target"),
        build_args=arguments,
        hostname=arguments.get(HOSTNAME) or "",
        context_kind=_context_kind(query),
        exports_stages=query.text("version") != "2",
        labels=_json(query, "labels", dict[str, str]) or {},
        platforms=(parse_platform(platform, machine),) if platform else (),
        no_cache=() if query.boolean("nocache") else None,
        pull=query.boolean("pull"),
        add_hosts=tuple(_host(text) for text in query.texts("extrahosts") if text),
        network="" if network in _OWN_NETWORK else network,
        allow_host_network=True,
        limits=_limits(query),
    )


def _host(text: str) -> tuple[str, str]:
    name, colon, address = text.partition(":")
    if not name or not colon or not address:
        raise InvalidArgument(f'bad format for add-host: "{text[:200]}"')
    return name, address


def _limits(query: Query) -> StepLimits:
    ulimits = _json(query, "ulimits", list[_Ulimit]) or []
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
        ulimits=tuple((each.name, each.soft, each.hard) for each in ulimits),
    )


def _json(query: Query, name: str, kind: type[T]) -> T | None:
    """Parse a JSON argument; return None if it is missing. Errors: InvalidArgument."""
    text = query.text(name)
    if not text:
        return None
    try:
        found: Any = decode_like_go(text, kind | None)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"error reading {name}: {error}") from error
    return found  # type: ignore[no-any-return]  # of the kind that the decoder was told

"""Convert the messages of a deploy's build to the builder's request, and from its progress."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sized

from engine.builder.deploy.client import DOCKERFILE_DIR
from engine.builder.plan.options import (
    CONTEXT,
    HOSTNAME,
    BuildOptions,
    StepLimits,
    detect_context_kind,
)
from engine.builder.progress.events import CANCELED, ProgressEvent, Vertex, VertexLog, VertexWarning
from engine.builder.requests import BuildRequest, CacheEntry
from engine.images.core.platform import format_platform, parse_platform
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stack_builds import (
    MAX_CONTEXT_FILES,
    MAX_SECRET_BYTES,
    BuildStart,
    BuildWarning,
    NodeMessage,
    StepOutput,
    StepState,
)
from skep.registry.core.manifest import OciPlatform

_MAX_ITEMS = 100
_MAX_DOCKERFILE_BYTES = 16 << 20


def to_request(ref: str, start: BuildStart, native_platform: OciPlatform) -> BuildRequest:
    """Return the build that a client's first message describes. Errors: InvalidArgument."""
    _check_limits(start)
    settings = start.Settings
    platforms = (parse_platform(platform, native_platform) for platform in start.Platforms)
    options = BuildOptions(
        target=settings.Target,
        build_args=settings.Args,
        labels=settings.Labels,
        platforms=tuple({format_platform(platform): platform for platform in platforms}.values()),
        no_cache=() if settings.NoCache else None,
        pull=settings.Pull,
        named_contexts=settings.NamedContexts,
        add_hosts=settings.Hosts,
        network=settings.Network,
        allow_host_network=True,
        hostname=settings.Args.get(HOSTNAME, ""),
        limits=StepLimits(shm_bytes=settings.ShmBytes, ulimits=settings.Ulimits),
        context_kind=detect_context_kind(settings.Remote),
    )
    return BuildRequest(
        ref=ref,
        options=options,
        dockerfile=settings.Dockerfile,
        dockerfile_dir=CONTEXT if start.Dockerfile is None else DOCKERFILE_DIR,
        context=settings.Remote,
        pinned_images=start.Images,
        cache_from=tuple(
            CacheEntry(kind="registry", attributes={"ref": name}) for name in settings.CacheFrom
        ),
    )


def _check_limits(start: BuildStart) -> None:
    lists: tuple[Sized, ...] = (
        start.Platforms,
        start.Contexts,
        start.Secrets,
        start.Settings.CacheFrom,
    )
    if max(map(len, lists)) > _MAX_ITEMS:
        raise InvalidArgument(
            f"a build has at most {_MAX_ITEMS} platforms, contexts, secrets and caches each"
        )
    if sum(len(context.Entries) for context in start.Contexts) > MAX_CONTEXT_FILES:
        raise InvalidArgument(f"a build's contexts have at most {MAX_CONTEXT_FILES:,} files")
    if len(start.Dockerfile or b"") > _MAX_DOCKERFILE_BYTES:
        raise InvalidArgument(f"the Dockerfile is larger than {_MAX_DOCKERFILE_BYTES >> 20} MiB")
    for name, value in start.Secrets.items():
        if len(value) > MAX_SECRET_BYTES:
            raise InvalidArgument(f"secret {name[:100]} is larger than {MAX_SECRET_BYTES} bytes")


def to_messages(events: Iterable[ProgressEvent]) -> Iterator[NodeMessage]:
    """Yield the messages for progress events. Status lines, such as byte counts, are omitted."""
    for event in events:
        if isinstance(event, Vertex) and (event.started_ns or event.completed_ns):
            yield StepState(
                ID=event.id,
                Name=event.name,
                IsInternal=event.lines == (0, 0),
                IsCached=event.is_cached,
                IsDone=bool(event.completed_ns),
                HasFailed=bool(event.error) and not event.error.endswith(CANCELED),
            )
        elif isinstance(event, VertexLog):
            yield StepOutput(event.step, event.data)
        elif isinstance(event, VertexWarning):
            yield BuildWarning(event.short)

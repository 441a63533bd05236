"""Parse the attributes of the Dockerfile frontend (`FrontendAttrs`) into a build request."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from engine.builder.attestations.core.options import AttestationOptions, parse_attestations
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.plan.options import (
    CONTEXT,
    HOSTNAME,
    BuildOptions,
    StepLimits,
    detect_context_kind,
)
from engine.builder.requests import BuildRequest, CacheEntry
from engine.images.core.platform import parse_platform
from skep.api.errors import Forbidden, InvalidArgument, Unsupported
from skep.registry.core.manifest import OciPlatform

HOST_NETWORK = "network.host"
INSECURE = "security.insecure"
DOCKERFILE_FRONTEND = "dockerfile.v0"

_DOCKERFILE_IMAGE = re.compile(r"(docker\.io/)?docker/dockerfile(-upstream)?([:@].*)?")
_FRONTEND_CAPS = frozenset({"subrequests", "inputs", "contexts", "gitquerystring"})
_DOCKERFILE_DIR = "dockerfile"  # name of the local directory that contains the Dockerfile
_UPLOAD_URL = "http://buildkit-session"
_CHOICES = {
    "force-network-mode": ("none", "host", "sandbox"),
    "image-resolve-mode": ("default", "pull", "local"),
}
_KNOWN_OPTIONS = frozenset({
    "add-hosts", "cache-from", "cache-imports", "cgroup-parent", "cmdline", "context", "contextkey",
    "cpuperiod", "cpuquota", "cpusetcpus", "cpusetmems", "cpushares", "dockerfilekey", "filename",
    "frontend.caps", "hostname", "memory", "memswap", "multi-platform", "no-cache", "platform",
    "requestid", "shm-size", "source", "target", "ulimit", *_CHOICES,
})  # fmt: skip
_KNOWN_PREFIXES = (
    "attest:", "build-arg:", "context:", "input-metadata:", "label:", "local-sessionid:",
    "sharedkey:", "vcs:",
)  # fmt: skip


class _CacheImport(msgspec.Struct):
    Type: str = ""
    Attrs: dict[str, str] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class FrontendRequest:
    """A parsed frontend request. `subrequest` is set for `--check` and `--call`.

    `sessions` maps the name of each local directory that the build's own session does not serve to
    the ID of the session that does. `shared_key_hints` maps a directory name to a cache key that
    distinguishes it from other directories with the same name.
    `upload_path` is the URL path of a build context that was piped to the client's stdin. With
    `is_multi_platform`, the result is keyed by platform even if there is only one platform.
    """

    request: BuildRequest
    subrequest: str = ""
    sessions: Mapping[str, str] = field(default_factory=dict)
    shared_key_hints: Mapping[str, str] = field(default_factory=dict)
    upload_path: str = ""
    is_multi_platform: bool = False


def parse_frontend_request(
    ref: str,
    frontend: str,
    attributes: Mapping[str, str],
    entitlements: Collection[str],
    native_platform: OciPlatform,
) -> FrontendRequest:
    """Parse a request to the Dockerfile frontend. Unknown attributes produce a warning.

    `native_platform` supplies the defaults for incomplete platforms.
    Errors:  Unsupported (another frontend), Forbidden (an entitlement is missing), InvalidArgument.
    """
    _check_frontend(frontend, attributes)
    context = attributes.get("context", "")
    upload_path = context.removeprefix(_UPLOAD_URL) if context.startswith(f"{_UPLOAD_URL}/") else ""
    is_dockerfile_in_context = context and "dockerfilekey" not in attributes
    subrequest = attributes.get("requestid", "")
    attestations = AttestationOptions() if subrequest else parse_attestations(attributes)
    return FrontendRequest(
        request=BuildRequest(
            ref=ref,
            options=replace(
                _parse_options(attributes, entitlements, native_platform),
                sbom_generator=attestations.sbom_generator,
            ),
            dockerfile=attributes.get("filename") or "Dockerfile",
            dockerfile_dir=CONTEXT
            if is_dockerfile_in_context
            else attributes.get("dockerfilekey", _DOCKERFILE_DIR),
            context="" if upload_path else context,
            cache_from=_parse_cache_imports(attributes),
            attestations=attestations,
            frontend=frontend,
            attributes=attributes,
            warnings=_check_options(attributes),
        ),
        subrequest=subrequest,
        sessions=_select_by_prefix(attributes, "local-sessionid:"),
        shared_key_hints=_select_by_prefix(attributes, "sharedkey:localdir:"),
        upload_path=upload_path,
        is_multi_platform=bool(
            attributes.get("multi-platform") and parse_bool_attribute(attributes, "multi-platform")
        ),
    )


def _check_frontend(frontend: str, attributes: Mapping[str, str]) -> None:
    source = attributes.get("source", "")
    is_builtin = DOCKERFILE_FRONTEND in {frontend, source}
    if not is_builtin and not (frontend == "gateway.v0" and _DOCKERFILE_IMAGE.fullmatch(source)):
        raise Unsupported(
            f"frontend {source or frontend} is not supported: only Dockerfiles can be built"
        )
    for capability in filter(None, attributes.get("frontend.caps", "").split(",")):
        name = capability.removeprefix("moby.buildkit.frontend.")
        if not name.endswith("+forward") and name not in _FRONTEND_CAPS:
            raise Unsupported(f"the client needs {capability}, which is not supported")


def _parse_options(
    attributes: Mapping[str, str], entitlements: Collection[str], native_platform: OciPlatform
) -> BuildOptions:
    build_args = _select_by_prefix(attributes, "build-arg:")
    no_cache = attributes.get("no-cache")
    network = attributes.get("force-network-mode", "")
    if network == "host" and HOST_NETWORK not in entitlements:
        raise Forbidden(f"{HOST_NETWORK} is not allowed: the client did not grant it")
    platforms = _parse_list(attributes, "platform")
    return BuildOptions(
        target=attributes.get("target", ""),
        build_args=build_args,
        labels=_select_by_prefix(attributes, "label:"),
        platforms=tuple(parse_platform(platform, native_platform) for platform in platforms),
        no_cache=None if no_cache is None else tuple(_parse_list(attributes, "no-cache")),
        pull=attributes.get("image-resolve-mode") == "pull",
        named_contexts=_select_by_prefix(attributes, "context:"),
        add_hosts=tuple(
            _parse_pair("add-hosts", host) for host in _parse_list(attributes, "add-hosts")
        ),
        network="" if network == "sandbox" else network,
        allow_insecure=INSECURE in entitlements,
        allow_host_network=HOST_NETWORK in entitlements,
        hostname=build_args.get(HOSTNAME) or attributes.get("hostname", ""),
        context_kind=detect_context_kind(attributes.get("context", "")),
        limits=StepLimits(
            shm_bytes=_parse_int(attributes, "shm-size"),
            memory_bytes=_parse_int(attributes, "memory"),
            memory_swap_bytes=_parse_int(attributes, "memswap"),
            cpu_shares=_parse_int(attributes, "cpushares"),
            cpu_period_us=_parse_int(attributes, "cpuperiod"),
            cpu_quota_us=_parse_int(attributes, "cpuquota"),
            cpuset_cpus=attributes.get("cpusetcpus", ""),
            cpuset_mems=attributes.get("cpusetmems", ""),
            cgroup_parent=attributes.get("cgroup-parent", ""),
            ulimits=tuple(_parse_ulimit(ulimit) for ulimit in _parse_list(attributes, "ulimit")),
        ),
    )


def _parse_cache_imports(attributes: Mapping[str, str]) -> tuple[CacheEntry, ...]:
    try:
        text = attributes.get("cache-imports") or "null"
        specs = msgspec.json.decode(text, type=list[_CacheImport] | None) or []
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"invalid cache-imports: {error}") from error
    entries = [CacheEntry(kind=spec.Type, attributes=spec.Attrs or {}) for spec in specs]
    legacy_entries = [
        CacheEntry(kind="registry", attributes={"ref": ref})
        for ref in _parse_list(attributes, "cache-from")
    ]
    return (*entries, *(entry for entry in legacy_entries if entry not in entries))


def _check_options(attributes: Mapping[str, str]) -> tuple[str, ...]:
    """Return a warning for each unknown option. Errors: InvalidArgument, Unsupported."""
    for name, values in _CHOICES.items():
        if attributes.get(name, "") not in {"", *values}:
            raise InvalidArgument(
                f"invalid {name} {attributes[name][:64]!r}: use {' or '.join(values)}"
            )
    # Reject the next two options: ignoring them would silently build from the wrong files.
    if attributes.get("contextsubdir", "").strip("/.") and attributes.get("context"):
        raise Unsupported("contextsubdir is not supported: use the form URL#ref:subdir")
    if attributes.get("contextkey", CONTEXT) != CONTEXT:
        raise Unsupported(
            f'contextkey is not supported: the main context must be named "{CONTEXT}"'
        )
    return tuple(
        f"frontend option {name[:100]} is not supported and has no effect"
        for name in sorted(attributes)
        if name not in _KNOWN_OPTIONS and not name.startswith(_KNOWN_PREFIXES)
    )


def _select_by_prefix(attributes: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the attributes that start with a prefix, keyed by the rest of their names."""
    return {
        name.removeprefix(prefix): value
        for name, value in attributes.items()
        if name.startswith(prefix)
    }


def _parse_list(attributes: Mapping[str, str], name: str) -> Sequence[str]:
    return [part.strip() for part in attributes.get(name, "").split(",") if part.strip()]


def _parse_int(attributes: Mapping[str, str], name: str) -> int:
    text = attributes.get(name) or "0"
    if not re.fullmatch(r"-?[0-9]{1,18}", text):
        raise InvalidArgument(f'invalid value for {name}: "{text[:64]}" is not a number')
    return int(text)


def _parse_pair(name: str, text: str) -> tuple[str, str]:
    key, separator, value = text.partition("=")
    if not (key and separator and value):
        raise InvalidArgument(f'invalid value for {name}: "{text[:128]}" is not NAME=VALUE')
    return key, value


def _parse_ulimit(text: str) -> tuple[str, int, int]:
    name, values = _parse_pair("ulimit", text)
    if not re.fullmatch(r"-?[0-9]{1,18}(:-?[0-9]{1,18})?", values):
        raise InvalidArgument(f'invalid value for ulimit: "{text[:128]}" is not NAME=SOFT[:HARD]')
    soft, _, hard = values.partition(":")
    return name, int(soft), int(hard or soft)

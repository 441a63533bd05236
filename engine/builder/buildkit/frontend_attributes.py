"""What clients call a frontend's attributes: pairs of text that say what is to be built."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

import msgspec

from api.errors import Forbidden, InvalidArgument, Unsupported
from engine.builder.attestations.core.options import AttestationOptions, parse_attestations
from engine.builder.plan.builtin_args import HOSTNAME
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.plan.options import CONTEXT, BuildOptions, StepLimits, remote_context_kind
from engine.builder.requests import BuildRequest, CacheEntry
from engine.core.images.manifest import Platform
from engine.core.images.platform import parse_platform

HOST_NETWORK = "network.host"
INSECURE = "security.insecure"
OWN_FRONTEND = "dockerfile.v0"

_OWN_SYNTAX = re.compile(r"(docker\.io/)?docker/dockerfile(-upstream)?([:@].*)?")
_FEATURES = frozenset({"subrequests", "inputs", "contexts", "gitquerystring"})
_FOLDER = "dockerfile"  # of the client, where the Dockerfile is
_UPLOAD = "http://buildkit-session"
_CHOICES = {
    "force-network-mode": ("none", "host", "sandbox"),
    "image-resolve-mode": ("default", "pull", "local"),
}
_OPTIONS = frozenset({
    "add-hosts", "cache-from", "cache-imports", "cgroup-parent", "cmdline", "context", "contextkey",
    "cpuperiod", "cpuquota", "cpusetcpus", "cpusetmems", "cpushares", "dockerfilekey", "filename",
    "frontend.caps", "hostname", "memory", "memswap", "multi-platform", "no-cache", "platform",
    "requestid", "shm-size", "source", "target", "ulimit", *_CHOICES,
})  # fmt: skip
_PREFIXES = (
    "attest:", "build-arg:", "context:", "input-metadata:", "label:", "local-sessionid:",
    "sharedkey:", "vcs:",
)  # fmt: skip


class _Import(msgspec.Struct):
    Type: str = ""
    Attrs: dict[str, str] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Asked:
    """A client's request. `question` is not empty when it wants an answer instead of a build.

    `sessions` are those of folders that another session offers, `hints` tell apart folders of the
    same name; `upload` is the path of a context that the client got on its standard input.
    `is_multi_platform`: the result is a list by platform, even of one.
    """

    request: BuildRequest
    question: str = ""
    sessions: Mapping[str, str] = field(default_factory=dict)
    hints: Mapping[str, str] = field(default_factory=dict)
    upload: str = ""
    is_multi_platform: bool = False


def read_attributes(
    ref: str,
    frontend: str,
    attributes: Mapping[str, str],
    entitlements: Collection[str],
    machine: Platform,
) -> Asked:
    """Return what a client asks of the Dockerfile frontend; unknown attributes get a warning.

    machine: what parts of platforms that the client left out are taken from.
    Errors:  Unsupported (another frontend), Forbidden (an entitlement is missing), InvalidArgument.
    """
    _check_frontend(frontend, attributes)
    context = attributes.get("context", "")
    upload = context.removeprefix(_UPLOAD) if context.startswith(f"{_UPLOAD}/") else ""
    in_context = context and "dockerfilekey" not in attributes
    question = attributes.get("requestid", "")
    attestations = AttestationOptions() if question else parse_attestations(attributes)
    return Asked(
        request=BuildRequest(
            ref=ref,
            options=replace(
                _options(attributes, entitlements, machine),
                sbom_generator=attestations.sbom_generator,
            ),
            dockerfile=attributes.get("filename") or "Dockerfile",
            dockerfile_dir=CONTEXT if in_context else attributes.get("dockerfilekey", _FOLDER),
            context="" if upload else context,
            cache_from=_imports(attributes),
            attestations=attestations,
            frontend=frontend,
            attributes=attributes,
            warnings=_check_options(attributes),
        ),
        question=question,
        sessions=_named(attributes, "local-sessionid:"),
        hints=_named(attributes, "sharedkey:localdir:"),
        upload=upload,
        is_multi_platform=bool(
            attributes.get("multi-platform") and parse_bool_attribute(attributes, "multi-platform")
        ),
    )


def _check_frontend(frontend: str, attributes: Mapping[str, str]) -> None:
    source = attributes.get("source", "")
    is_own = OWN_FRONTEND in {frontend, source}
    if not is_own and not (frontend == "gateway.v0" and _OWN_SYNTAX.fullmatch(source)):
        raise Unsupported(
            f"frontend {source or frontend} is not supported: only Dockerfiles are built here"
        )
    for feature in filter(None, attributes.get("frontend.caps", "").split(",")):
        name = feature.removeprefix("moby.buildkit.frontend.")
        if not name.endswith("+forward") and name not in _FEATURES:
            raise Unsupported(f"the client needs {feature}, which is not supported")


def _options(
    attributes: Mapping[str, str], entitlements: Collection[str], machine: Platform
) -> BuildOptions:
    arguments = _named(attributes, "build-arg:")
    no_cache = attributes.get("no-cache")
    network = attributes.get("force-network-mode", "")
    if network == "host" and HOST_NETWORK not in entitlements:
        raise Forbidden(f"{HOST_NETWORK} is not allowed: the client did not grant it")
    platforms = _texts(attributes, "platform")
    return BuildOptions(
        target=attributes.get("target", ""),
        build_args=arguments,
        labels=_named(attributes, "label:"),
        platforms=tuple(parse_platform(each, machine) for each in platforms),
        no_cache=None if no_cache is None else tuple(_texts(attributes, "no-cache")),
        pull=attributes.get("image-resolve-mode") == "pull",
        named_contexts=_named(attributes, "context:"),
        add_hosts=tuple(_pair("add-hosts", each) for each in _texts(attributes, "add-hosts")),
        network="" if network == "sandbox" else network,
        allow_insecure=INSECURE in entitlements,
        allow_host_network=HOST_NETWORK in entitlements,
        hostname=arguments.get(HOSTNAME) or attributes.get("hostname", ""),
        context_kind=remote_context_kind(attributes.get("context", "")),
        limits=StepLimits(
            shm_bytes=_number(attributes, "shm-size"),
            memory_bytes=_number(attributes, "memory"),
            memory_swap_bytes=_number(attributes, "memswap"),
            cpu_shares=_number(attributes, "cpushares"),
            cpu_period_us=_number(attributes, "cpuperiod"),
            cpu_quota_us=_number(attributes, "cpuquota"),
            cpuset_cpus=attributes.get("cpusetcpus", ""),
            cpuset_mems=attributes.get("cpusetmems", ""),
            cgroup_parent=attributes.get("cgroup-parent", ""),
            ulimits=tuple(_ulimit(each) for each in _texts(attributes, "ulimit")),
        ),
    )


def _imports(attributes: Mapping[str, str]) -> tuple[CacheEntry, ...]:
    try:
        text = attributes.get("cache-imports") or "null"
        listed = msgspec.json.decode(text, type=list[_Import] | None) or []
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"invalid cache-imports: {error}") from error
    entries = [CacheEntry(kind=each.Type, attributes=each.Attrs or {}) for each in listed]
    older = [
        CacheEntry(kind="registry", attributes={"ref": ref})
        for ref in _texts(attributes, "cache-from")
    ]
    return (*entries, *(each for each in older if each not in entries))


def _check_options(attributes: Mapping[str, str]) -> tuple[str, ...]:
    """Return a warning for each unknown option. Errors: InvalidArgument, Unsupported."""
    for name, values in _CHOICES.items():
        if attributes.get(name, "") not in {"", *values}:
            raise InvalidArgument(
                f"invalid {name} {attributes[name][:64]!r}: use {' or '.join(values)}"
            )
    # Without these two a build would succeed with other files than the client means.
    if attributes.get("contextsubdir", "").strip("/.") and attributes.get("context"):
        raise Unsupported("contextsubdir is not supported: name the folder as in URL#ref:folder")
    if attributes.get("contextkey", CONTEXT) != CONTEXT:
        raise Unsupported(f'contextkey is not supported: name the main context "{CONTEXT}"')
    return tuple(
        f"frontend option {name[:100]} is not supported and has no effect"
        for name in sorted(attributes)
        if name not in _OPTIONS and not name.startswith(_PREFIXES)
    )


def _named(attributes: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the attributes that begin with a prefix, by the rest of their names."""
    return {
        name.removeprefix(prefix): value
        for name, value in attributes.items()
        if name.startswith(prefix)
    }


def _texts(attributes: Mapping[str, str], name: str) -> Sequence[str]:
    return [each.strip() for each in attributes.get(name, "").split(",") if each.strip()]


def _number(attributes: Mapping[str, str], name: str) -> int:
    text = attributes.get(name) or "0"
    if not re.fullmatch(r"-?[0-9]{1,18}", text):
        raise InvalidArgument(f'invalid value for {name}: "{text[:64]}" is not a number')
    return int(text)


def _pair(name: str, text: str) -> tuple[str, str]:
    first, sign, second = text.partition("=")
    if not (first and sign and second):
        raise InvalidArgument(f'invalid value for {name}: "{text[:128]}" is not NAME=VALUE')
    return first, second


def _ulimit(text: str) -> tuple[str, int, int]:
    name, values = _pair("ulimit", text)
    if not re.fullmatch(r"-?[0-9]{1,18}(:-?[0-9]{1,18})?", values):
        raise InvalidArgument(f'invalid value for ulimit: "{text[:128]}" is not NAME=SOFT[:HARD]')
    soft, _, hard = values.partition(":")
    return name, int(soft), int(hard or soft)

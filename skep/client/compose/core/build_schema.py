"""Schema of a service's `build`.

`docker stack deploy` ignores the key, and a deploy may take the image from a registry instead. So
its problems are kept in the section, and reported only for a service that is built.
"""

from __future__ import annotations

import re
from typing import Final

from skep.client.compose.core import readers as r
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.support import (
    ignored,
    refused,
    report_unsupported,
)
from skep.client.compose.core.values import Dictionary, Section, Value

IMAGE_SCHEME: Final = "docker-image://"
SERVICE_SCHEME: Final = "service:"

_URL: Final = re.compile(r"(?:https?|git|ssh)://|git@")
_PLATFORM: Final = re.compile(r"linux/[a-z0-9_]+(?:/[a-z0-9.]+)?")
_NO_ATTESTATIONS: Final = "a deploy's images get no attestations"
_NO_PRIVILEGES: Final = "build this image with `docker build --allow`, and name it as `image`"


def is_url(context: str) -> bool:
    """Return whether a build context is remote."""
    return _URL.match(context) is not None


def _read_context(value: Value) -> str:
    context = _expand_github(value.as_text())
    return context if is_url(context) else r.read_path(value)


def _expand_github(context: str) -> str:
    """Turn `github.com/OWNER/NAME`, which Compose takes for a repository, into its URL."""
    if not context.startswith("github.com/"):
        return context
    path, mark, fragment = context.partition("#")
    return f"https://{path.rstrip('/').removesuffix('.git')}.git{mark}{fragment}"


def _read_named_contexts(value: Value) -> Dictionary:
    contexts: Dictionary = r.assignments("")(value)
    for name in contexts:
        text = contexts[name] = _expand_github(contexts[name] or "")
        if not text or name in ("context", "dockerfile"):
            raise InvalidValue("must be NAME=PATH, and no name may be context or dockerfile")
        if text.startswith(("oci-layout://", "target:")):
            raise InvalidValue(
                f"not supported: {name} must be a directory, a URL, {IMAGE_SCHEME}NAME or "
                f"{SERVICE_SCHEME}NAME"
            )
        if not is_url(text) and not text.startswith((IMAGE_SCHEME, SERVICE_SCHEME)):
            contexts[name] = value.scope.resolve_path(text)
    return contexts


def _read_args(value: Value) -> Dictionary:
    """Read arguments. One without a value takes its variable's, or else stays None."""
    args: Dictionary = r.assignments(None)(value)
    args.update({name: value.scope.variables.get(name) for name in args if args[name] is None})
    return args


def _read_platform(value: Value) -> str:
    if not _PLATFORM.fullmatch(platform := r.read_platform(value).lower()):
        raise InvalidValue("must be a platform such as linux/amd64 or linux/arm/v7")
    return platform


def _read_cache_source(value: Value) -> str:
    """Read `NAME` or `type=registry,ref=NAME`, and return the name; "" for other caches."""
    text = value.as_text()
    fields = dict(field.partition("=")[::2] for field in text.split(","))
    if "=" not in text or (fields.get("type", "registry") == "registry" and fields.get("ref")):
        return fields.get("ref", text)
    value.report.warn(value.location, "ignored: a deploy reads only caches in registries")
    return ""


_SECRET: Final = r.section_of(
    {
        **dict.fromkeys(("source", "target"), r.read_text),
        **dict.fromkeys(("uid", "gid", "mode"), ignored("set it in the Dockerfile's --mount")),
    },
    required=["source"],
)


def create_build_reader(read_hosts: r.Reader, read_ulimits: r.Reader) -> r.Reader:
    """Return the reader of `build`, given those of the keys that it shares with a service."""
    keys = {
        "context": _read_context,
        **dict.fromkeys(("dockerfile", "dockerfile_inline", "target", "network"), r.read_text),
        "args": _read_args,
        "labels": r.assignments(""),
        "secrets": r.list_of(r.short_or_long(r.shorthand_for("source"), _SECRET)),
        "platforms": r.list_of(_read_platform),
        "extra_hosts": read_hosts,
        "no_cache": r.read_bool,
        "pull": r.read_bool,
        "cache_from": r.list_of(_read_cache_source),
        "additional_contexts": _read_named_contexts,
        "shm_size": r.read_size,
        "ulimits": read_ulimits,
        "cache_to": ignored("the cache stays on the node that builds"),
        "tags": ignored("a deploy names the image only after `image`"),
        "provenance": ignored(_NO_ATTESTATIONS, "false"),
        "sbom": ignored(_NO_ATTESTATIONS, "false"),
        "isolation": ignored("it is for Windows containers", "default"),
        "ssh": refused("a deploy forwards no SSH agent; pass a key or a token under `secrets`"),
        "privileged": refused(_NO_PRIVILEGES, "false"),
        "entitlements": refused(_NO_PRIVILEGES),
        "no_cache_filter": refused("use no_cache"),
    }
    read_keys = r.short_or_long(r.shorthand_for("context", _read_context), r.section_of(keys))

    def read(value: Value) -> Section:
        report = value.report.fork()
        try:
            build: Section = read_keys(Value(value.node, value.location, value.scope, report))
        except InvalidValue as error:
            report.reject(value.location, str(error))
            build = Section(value.location)
        build = report_unsupported(build, report)
        value.report.join(report, value.location)
        build.update(
            directory=str(value.scope.directory),
            is_empty=not value.node.content,
            errors=[*report.errors],
            warnings=[*report.warnings],
        )
        return build

    return read

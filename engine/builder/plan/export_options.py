"""Validate the attributes of `--output`, `--cache-to` and `--cache-from`.

An unsupported attribute is never silently ignored: it causes a warning, or an error before the
build starts.
Source:  BuildKit's exporters and cache backends.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from engine.images.core.platform import normalize_platform, parse_platform
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.go_text import parse_bool
from skep.registry.core.manifest import OciPlatform

_ANNOTATION = re.compile(r"annotation(?:-([a-z-]+))?(?:\[([\w/.-]+)\])?\.(\S+)")
_ANNOTATION_LEVELS = frozenset({"manifest", "index", "manifest-descriptor", "index-descriptor"})
_BOOLEAN_ATTRIBUTES = frozenset({
    "attestation-inline", "force-compression", "ignore-error", "image-manifest", "name-canonical",
    "oci-artifact", "oci-mediatypes", "platform-split", "prefer-nondist-layers", "push",
    "push-by-digest", "registry.insecure", "rewrite-timestamp", "store", "tar", "unpack",
})  # fmt: skip
_ON_BY_DEFAULT = frozenset({"image-manifest", "oci-mediatypes", "store"})
# Clients handle `context`, `dest`, `digest`, `reset`, `src` and `tag` themselves. buildx adds
# `unpack=false` to a push, as a hint that the image need not run locally; Compose adds `load`.
_IMAGE_ATTRIBUTES = frozenset({
    "name", "push", "unpack", "oci-mediatypes", "attestation-inline", "source-date-epoch",
    "context", "load",
})  # fmt: skip
_ARCHIVE_ATTRIBUTES = frozenset({
    "name", "dest", "tar", "compression", "force-compression", "attestation-inline",
    "source-date-epoch", "context", "load",
})  # fmt: skip
_FILE_ATTRIBUTES = frozenset(
    {"name", "dest", "platform-split", "attestation-prefix", "attestation-inline"}
)
_CACHE_ATTRIBUTES = frozenset({"mode", "compression", "force-compression", "ignore-error"})
_SUPPORTED_BY_EXPORTER = {
    "moby": _IMAGE_ATTRIBUTES, "image": _IMAGE_ATTRIBUTES,
    "docker": _ARCHIVE_ATTRIBUTES, "oci": _ARCHIVE_ATTRIBUTES,
    "local": _FILE_ATTRIBUTES, "tar": _FILE_ATTRIBUTES,
}  # fmt: skip
_SUPPORTED_BY_CACHE = {
    "registry": _CACHE_ATTRIBUTES | {"ref"},
    "local": _CACHE_ATTRIBUTES | {"dest", "src", "tag", "digest", "reset"},
    "inline": frozenset({"ignore-error"}),
}
_MAX_EPOCH_S = 253_402_300_799  # the end of the year 9999


@dataclass(frozen=True, slots=True)
class Annotation:
    """An OCI annotation from `--annotation`.

    `level` is where it applies, such as "manifest" or "index". An empty `platform` means all.
    """

    level: str
    platform: str
    key: str
    value: str


def parse_bool_attribute(attributes: Mapping[str, str], name: str) -> bool | None:
    """Return a boolean attribute, None if it is absent; an empty value is true.

    Errors:  InvalidArgument.
    """
    if name not in attributes:
        return None
    flag = parse_bool(attributes[name].lower() or "true")
    if flag is None:
        raise InvalidArgument(f"non-bool value specified for {name}: {attributes[name][:64]!r}")
    return flag


def parse_epoch_s(text: str, name: str) -> int | None:
    """Parse a Unix timestamp in seconds; None if empty. Errors: InvalidArgument."""
    if not text:
        return None
    if not (text.isascii() and text.isdecimal()) or int(text[:20]) > _MAX_EPOCH_S:
        raise InvalidArgument(f"invalid {name}: {text[:64]}: must be a Unix timestamp in seconds")
    return int(text[:20])


def parse_annotations(attributes: Mapping[str, str]) -> list[Annotation]:
    """Return an exporter's annotations. Errors: InvalidArgument."""
    annotations = []
    for name, value in attributes.items():
        if match := _ANNOTATION.fullmatch(name):
            level = match[1] or "manifest"
            if level not in _ANNOTATION_LEVELS:
                raise InvalidArgument(f"unrecognized annotation type {level[:64]}")
            annotations.append(Annotation(level, match[2] or "", match[3], value))
    return annotations


def get_manifest_annotations(
    attributes: Mapping[str, str], platform: OciPlatform
) -> dict[str, str]:
    """Return the annotations of one platform's manifest. Errors: InvalidArgument."""
    annotations = sorted(
        parse_annotations(attributes), key=lambda annotation: (annotation.key, annotation.platform)
    )
    return {
        annotation.key: annotation.value
        for annotation in annotations
        if annotation.level == "manifest"
        and (not annotation.platform or _is_same_platform(annotation.platform, platform))
    }


def get_index_annotations(attributes: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations of the index. Errors: InvalidArgument."""
    return {
        annotation.key: annotation.value
        for annotation in parse_annotations(attributes)
        if annotation.level == "index"
    }


def check_exporter(kind: str, attributes: Mapping[str, str]) -> list[str]:
    """Return a warning for each attribute that has no effect.

    Errors:  Unsupported (unknown exporter, `push-by-digest`), InvalidArgument (malformed value).
    """
    if kind not in _SUPPORTED_BY_EXPORTER:
        raise Unsupported(
            f"exporter {kind[:64]!r} is not supported: use image, docker, oci, local or tar"
        )
    if all(parse_bool_attribute(attributes, name) for name in ("push-by-digest", "push")):
        raise Unsupported("push-by-digest is not supported: push the image under a tag")
    parse_epoch_s(attributes.get("source-date-epoch", ""), "source-date-epoch")
    parse_annotations(attributes)
    supported = _SUPPORTED_BY_EXPORTER[kind]
    if supported is _IMAGE_ATTRIBUTES and attributes.get("compression") == "gzip":
        supported |= {"compression"}  # a push compresses new layers with gzip
    names = _find_unsupported(attributes, supported)
    if supported is not _FILE_ATTRIBUTES:
        names = (name for name in names if not _is_supported_annotation(name))
    return [_format_warning(f"the {kind} exporter", name, attributes) for name in names]


def check_cache_attributes(kind: str, attributes: Mapping[str, str]) -> list[str]:
    """Return a warning for each attribute of a cache that has no effect.

    Errors:  InvalidArgument (malformed value).
    """
    if kind not in _SUPPORTED_BY_CACHE:
        return []  # the import or export itself reports an unknown type
    names = _find_unsupported(attributes, _SUPPORTED_BY_CACHE[kind])
    return [
        _format_warning(f"the {kind} cache", name, attributes)
        for name in names
        if (name, attributes[name]) != ("mode", "min")
    ]


def _find_unsupported(attributes: Mapping[str, str], supported: frozenset[str]) -> Iterator[str]:
    """Yield the unsupported attributes, except flags that are set to their default."""
    for name in sorted(attributes):
        is_default = name in _BOOLEAN_ATTRIBUTES and parse_bool_attribute(attributes, name) == (
            name in _ON_BY_DEFAULT
        )
        if name not in supported and not is_default:
            yield name


def _is_supported_annotation(name: str) -> bool:
    match = _ANNOTATION.fullmatch(name)
    return match is not None and match[1] in {None, "manifest", "index"}


def _is_same_platform(text: str, platform: OciPlatform) -> bool:
    return normalize_platform(parse_platform(text, platform)) == normalize_platform(platform)


def _format_warning(subject: str, name: str, attributes: Mapping[str, str]) -> str:
    # Omit the values of unknown attributes, which may be credentials.
    value = (
        f"={attributes[name][:64]}" if name in _BOOLEAN_ATTRIBUTES or name == "compression" else ""
    )
    return f"option {name[:100]}{value} of {subject} is not supported and has no effect"

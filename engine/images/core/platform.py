"""Parse, normalize and match platforms.

Source:  the aliases and the matching order documented in containerd's `platforms` package.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.registry.core.manifest import Descriptor, OciPlatform

_COMPONENT = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}")
_ARCHITECTURE_ALIASES = {
    "x86_64": ("amd64", ""),
    "x86-64": ("amd64", ""),
    "i386": ("386", ""),
    "i686": ("386", ""),
    "aarch64": ("arm64", ""),
    "armhf": ("arm", "v7"),
    "armel": ("arm", "v6"),
    "armv7l": ("arm", "v7"),
    "armv6l": ("arm", "v6"),
    "ppc64el": ("ppc64le", ""),
    "mips64el": ("mips64le", ""),
}
# GOOS values.
_OPERATING_SYSTEMS = frozenset({
    "aix", "android", "darwin", "dragonfly", "freebsd", "illumos", "ios", "js", "linux", "netbsd",
    "openbsd", "plan9", "solaris", "wasip1", "windows",
})  # fmt: skip
_KNOWN_ARCHITECTURES = frozenset({
    "386", "amd64", "arm", "arm64", "loong64", "mips", "mips64", "mips64le", "mipsle", "ppc64",
    "ppc64le", "riscv64", "s390x", "wasm",
})  # fmt: skip
_ARM_VARIANTS = ("v8", "v7", "v6", "v5")


def normalize_platform(platform: OciPlatform) -> OciPlatform:
    """Return the platform with the canonical spelling of its architecture and variant."""
    architecture = platform.architecture.lower()
    architecture, default_variant = _ARCHITECTURE_ALIASES.get(architecture, (architecture, ""))
    variant = platform.variant.lower() or default_variant
    if architecture == "arm64" and variant in {"8", "v8"}:
        variant = ""
    if architecture == "amd64" and variant == "v1":
        variant = ""
    if architecture == "arm":
        variant = f"v{variant}" if variant in {"5", "6", "7", "8"} else variant or "v7"
    return replace(
        platform, os=platform.os.lower() or "linux", architecture=architecture, variant=variant
    )


def parse_platform(text: str, default: OciPlatform) -> OciPlatform:
    """Parse `os[/architecture[/variant]]` or a bare architecture; "" is the default platform.

    Errors:  InvalidArgument.
    """
    if not text:
        return normalize_platform(default)
    parts = text.split("/")
    if len(parts) > 3 or not all(_COMPONENT.fullmatch(part) for part in parts):
        raise InvalidArgument(
            f'"{text}" is an invalid platform: it is written OS[/architecture[/variant]]'
        )
    if len(parts) == 1:
        if parts[0].lower() in _OPERATING_SYSTEMS:
            return normalize_platform(replace(default, os=parts[0]))
        platform = normalize_platform(OciPlatform(os=default.os, architecture=parts[0]))
        if platform.architecture not in _KNOWN_ARCHITECTURES:
            raise InvalidArgument(f'"{text}": unknown operating system or architecture')
        return platform
    variant = parts[2] if len(parts) == 3 else ""
    return normalize_platform(OciPlatform(os=parts[0], architecture=parts[1], variant=variant))


def format_platform(platform: OciPlatform) -> str:
    """Format a platform, for example as `linux/arm/v7`."""
    return "/".join(part for part in (platform.os, platform.architecture, platform.variant) if part)


def compatible_platforms(requested: OciPlatform) -> list[tuple[str, str, str]]:
    """Return (os, architecture, variant) of the images that a platform can run, best first."""
    requested = normalize_platform(requested)
    os_name, architecture, variant = requested.os, requested.architecture, requested.variant
    candidates = [(os_name, architecture, variant)]
    if architecture == "arm" and variant in _ARM_VARIANTS:
        older_variants = _ARM_VARIANTS[_ARM_VARIANTS.index(variant) + 1 :]
        candidates += [(os_name, "arm", older_variant) for older_variant in older_variants]
    elif architecture == "arm64" and not variant:
        candidates += [(os_name, "arm", older_variant) for older_variant in _ARM_VARIANTS]
    elif architecture in {"amd64", "arm64"} and variant:
        candidates.append((os_name, architecture, ""))
    return candidates


def best_match(manifests: Sequence[Descriptor], requested: OciPlatform) -> Descriptor | None:
    """Return the index entry that best matches a platform, or None if no entry matches.

    The first entry wins a tie. An entry without a platform matches any platform, but ranks last.
    """
    by_platform: dict[tuple[str, str, str], Descriptor] = {}
    for entry in manifests:
        if entry.platform is not None:
            actual = normalize_platform(entry.platform)
            by_platform.setdefault((actual.os, actual.architecture, actual.variant), entry)
    for candidate in compatible_platforms(requested):
        if candidate in by_platform:
            return by_platform[candidate]
    return next((entry for entry in manifests if _is_image_without_platform(entry)), None)


def _is_image_without_platform(entry: Descriptor) -> bool:
    """Return whether an entry has no platform and is not an attestation."""
    return entry.platform is None and "vnd.docker.reference.type" not in entry.annotations


def matches_platform(image: OciPlatform, requested: OciPlatform) -> bool:
    """Return whether an image runs on a platform; an image without an architecture always does."""
    if not image.architecture:
        return True
    actual = normalize_platform(image)
    return (actual.os, actual.architecture, actual.variant) in compatible_platforms(requested)

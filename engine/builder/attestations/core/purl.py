"""Format the package URL (purl) that identifies an image in attestations.

Source:  the package-url specification, type `docker`.
"""

from __future__ import annotations

from urllib.parse import quote

from engine.core.images.platform import format_platform, normalize_platform
from skep.api.references import parse_normalized
from skep.registry.core.manifest import OciPlatform


def format_image_purl(reference: str, platform: OciPlatform | None) -> str:
    """Return the purl of an image, such as `pkg:docker/alpine@3.17?platform=linux%2Famd64`.

    Errors:  InvalidReference.
    """
    parsed = parse_normalized(reference)
    if not parsed.digest:
        parsed = parsed.with_default_tag()
    qualifiers = {"digest": parsed.digest}
    if platform is not None:
        qualifiers["platform"] = format_platform(normalize_platform(platform))
    pairs = [f"{key}={quote(value, safe=':')}" for key, value in qualifiers.items() if value]
    name = quote(parsed.familiar_name, safe="/:")
    version = f"@{quote(parsed.tag, safe='')}" if parsed.tag else ""
    return "?".join(filter(None, [f"pkg:docker/{name}{version}", "&".join(pairs)]))

"""List the settings that shape a build's image, in a form that is equal in all stacks."""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Final

from skep.client.compose.core.build_schema import IMAGE_SCHEME, SERVICE_SCHEME, is_url
from skep.client.compose.core.values import Section

# A promotion compares the platforms by itself. The loader adds the keys after them.
_OMITTED_KEYS: Final = (
    *("no_cache", "pull", "cache_from", "platforms"),
    *("directory", "is_empty", "errors", "warnings"),
)


def digest_build_settings(
    builds: Mapping[str, Section], key: str, directory: PurePath
) -> dict[str, str]:
    """Return the digest of each setting of a service's build, and of the builds of its bases.

    builds:  the `build` sections by their services' keys.
    """
    digests, queue = {}, [key]
    for service in queue:
        for name, value in _iter_settings(builds[service], directory):
            digest = hashlib.sha256(value.encode(errors="surrogatepass")).hexdigest()
            digests[name if service == key else f"{name} of {service}"] = digest
        sources = builds[service].get("additional_contexts", {}).values()
        bases = {s.removeprefix(SERVICE_SCHEME) for s in sources if s.startswith(SERVICE_SCHEME)}
        queue += sorted(base for base in bases if base in builds and base not in queue)
    return digests


def _iter_settings(build: Section, directory: PurePath) -> Iterator[tuple[str, str]]:
    for key, value in {"context": build["directory"], **build}.items():
        if key in _OMITTED_KEYS or not value or (key, value) == ("dockerfile", "Dockerfile"):
            continue
        if key == "context":
            yield key, _to_relative(value, directory)
        elif key == "additional_contexts":
            yield from ((f"{key}.{name}", _to_relative(value[name], directory)) for name in value)
        elif key == "secrets":  # their values are no input of a build's cache either
            yield key, repr(sorted(item.get("target") or item["source"] for item in value))
        elif isinstance(value, Mapping):
            yield from ((f"{key}.{n}", repr(value[n])) for n in value if value[n] is not None)
        else:
            yield key, repr(value)


def _to_relative(context: str, directory: PurePath) -> str:
    if is_url(context) or context.startswith((IMAGE_SCHEME, SERVICE_SCHEME)):
        return context
    return posixpath.relpath(type(directory)(context).as_posix(), directory.as_posix())

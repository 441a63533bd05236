"""The environment variables and the working directory of a container's process."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from skep.api.errors import InvalidArgument

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_DESCRIPTOR_PATH = re.compile(r"/proc/(self|thread-self|[0-9]+)(/task/[0-9]+)?/(fd|cwd|root)(/|$)")


def build_env(variables: Iterable[str] | None, *, hostname: str, tty: bool) -> list[str]:
    """Return a process's environment: the engine's defaults, overridden by `variables`."""
    engine_env = [f"PATH={DEFAULT_PATH}", f"HOSTNAME={hostname}"]
    if tty:
        engine_env.append("TERM=xterm")
    return merge_env(engine_env, variables or [])


def merge_env(base: Iterable[str], overrides: Iterable[str]) -> list[str]:
    """Apply `overrides` to `base`, keeping the order; an override without "=" unsets the name."""
    merged = {text.partition("=")[0]: text for text in base}
    for text in overrides:
        name, has_value, _ = text.partition("=")
        if has_value:
            merged[name] = text
        else:
            merged.pop(name, None)
    return list(merged.values())


def check_cwd(path: str) -> str:
    """Validate a working directory, and return it normalized.

    Errors:  InvalidArgument for a relative path, or a path through a file descriptor
             (CVE-2024-21626: a leaked descriptor would give access to the host).
    """
    if not path.startswith("/"):
        raise InvalidArgument(
            f"the working directory '{path}' is invalid, it needs to be an absolute path"
        )
    if "\0" in path:
        raise InvalidArgument("the working directory is invalid, it contains a NUL character")
    clean = "/" + posixpath.normpath(path).lstrip("/")
    if _DESCRIPTOR_PATH.match(clean):
        raise InvalidArgument(
            f"the working directory '{path}' is invalid, it names a process's own descriptor"
        )
    return clean

"""Emulation through binfmt_misc: the supported platforms, and errors for unsupported binaries."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from pathlib import Path

from engine.builder.env import BuildEnv
from engine.builder.executor.runc import OutputHandler
from engine.containers.env import ContainersEnv
from engine.images.core.binfmt import (
    HEADER_BYTES,
    detect_platform,
    emulated_platforms,
    parse_handlers,
)
from engine.images.core.platform import format_platform, matches_platform
from skep.api.errors import Unsupported
from skep.registry.core.manifest import OciPlatform

_STDERR = 2
_TAIL_BYTES = 300
_EXEC_ERROR = re.compile(rb"exec \S+: (exec format error|no such file or directory)", re.IGNORECASE)
_INSTALL_HINT = (
    "install a handler, with `apt-get install qemu-user-static` or `docker run --privileged --rm "
    "tonistiigi/binfmt --install all`"
)


class UnsupportedBinaryPlatform(Unsupported):
    """The command's binary is built for a platform that this host cannot execute."""

    def __init__(self, binary: str, platform: OciPlatform, reason: str) -> None:
        super().__init__(f"{binary} is built for {format_platform(platform)}, {reason}")


class StderrTail:
    """Forwards a command's output, and keeps the tail of its stderr."""

    def __init__(self, output: OutputHandler) -> None:
        self._output = output
        self._tail = b""

    def __call__(self, stream: int, content: bytes) -> None:
        """Implement `OutputHandler`."""
        if stream == _STDERR:
            self._tail = (self._tail + content)[-_TAIL_BYTES:]
        self._output(stream, content)

    def has_exec_error(self) -> bool:
        """Return whether the runtime reported that the kernel could not execute the binary."""
        return _EXEC_ERROR.search(self._tail) is not None


async def list_supported_platforms(env: BuildEnv) -> list[OciPlatform]:
    """Return the platforms that this host can execute, the native one first."""
    handlers = parse_handlers(await env.containers.kernel.binfmt_handlers())
    native = env.images.platform
    emulated = emulated_platforms(handlers)
    return [native, *(platform for platform in emulated if not matches_platform(platform, native))]


async def check_binary_platform(
    env: ContainersEnv, root: Path, arguments: Sequence[str], variables: Sequence[str]
) -> None:
    """Raise a helpful error if a binary failed to start because of its platform.

    Errors:  UnsupportedBinaryPlatform.
    """
    name, header = await _find_binary(env, root, arguments[0], variables)
    platform = detect_platform(header)
    if platform is None or matches_platform(platform, env.images.platform):
        return
    matching = [
        handler
        for handler in parse_handlers(await env.kernel.binfmt_handlers())
        if handler.matches(header)
    ]
    if not matching:
        raise UnsupportedBinaryPlatform(
            name, platform, f"which this host cannot execute: {_INSTALL_HINT}"
        )
    if not any(handler.is_fixed for handler in matching):
        raise UnsupportedBinaryPlatform(
            name,
            platform,
            f"whose handler {matching[0].interpreter} is not visible in containers: it must be "
            f"registered with the F flag; {_INSTALL_HINT}",
        )


async def _find_binary(
    env: ContainersEnv, root: Path, name: str, variables: Sequence[str]
) -> tuple[str, bytes]:
    """Look up a binary in a rootfs; return its path and header, or empty values."""
    search_path = next((variable[5:] for variable in variables if variable.startswith("PATH=")), "")
    directories = [""] if "/" in name else search_path.split(":")
    for directory in directories:
        candidate = posixpath.join("/", directory, name)
        if header := await env.rootfs.read(root, candidate, HEADER_BYTES):
            return candidate, header
    return "", b""

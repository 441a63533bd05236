"""Commands for other processors: which platforms run here, and why one does not."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from pathlib import Path

from api.errors import Unsupported
from engine.builder.env import BuildEnv
from engine.builder.executor.runc import Output
from engine.containers.env import ContainersEnv
from engine.core.images.binfmt import HEADER_BYTES, emulated_platforms, platform_of, read_handlers
from engine.core.images.manifest import Platform
from engine.core.images.platform import format_platform, matches_platform

_STDERR = 2
_KEPT_BYTES = 300
_NOT_BEGUN = re.compile(rb"exec \S+: (exec format error|no such file or directory)", re.IGNORECASE)
_INSTALL = (
    "install a handler, with `apt-get install qemu-user-static` or `docker run --privileged --rm "
    "tonistiigi/binfmt --install all`"
)


class ForeignCommand(Unsupported):
    """The command's program is for a platform that this machine does not run."""

    def __init__(self, program: str, platform: Platform, reason: str) -> None:
        super().__init__(f"{program} is a program for {format_platform(platform)}, {reason}")


class Heard:
    """Passes a command's output on, and remembers its last errors."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._errors = b""

    def __call__(self, stream: int, content: bytes) -> None:
        """Fulfil `Output`."""
        if stream == _STDERR:
            self._errors = (self._errors + content)[-_KEPT_BYTES:]
        self._output(stream, content)

    def is_not_begun(self) -> bool:
        """Return whether the runtime said that the kernel refused the program."""
        return _NOT_BEGUN.search(self._errors) is not None


async def platforms_here(env: BuildEnv) -> list[Platform]:
    """Return the platforms whose commands run here, this machine's own first."""
    handlers = read_handlers(await env.containers.kernel.binfmt_handlers())
    own = env.images.platform
    return [
        own,
        *(each for each in emulated_platforms(handlers) if not matches_platform(each, own)),
    ]


async def explain(
    env: ContainersEnv, root: Path, arguments: Sequence[str], variables: Sequence[str]
) -> None:
    """Tell why the kernel refused a program, if its platform is the reason.

    Errors:  ForeignCommand.
    """
    name, beginning = await _program(env, root, arguments[0], variables)
    platform = platform_of(beginning)
    if platform is None or matches_platform(platform, env.images.platform):
        return
    taking = [
        each
        for each in read_handlers(await env.kernel.binfmt_handlers())
        if each.matches(beginning)
    ]
    if not taking:
        raise ForeignCommand(name, platform, f"which this machine does not run: {_INSTALL}")
    if not any(each.is_fixed for each in taking):
        raise ForeignCommand(
            name,
            platform,
            f"whose handler {taking[0].interpreter} is not found in containers: it must be "
            f"registered with the flag F; {_INSTALL}",
        )


async def _program(
    env: ContainersEnv, root: Path, name: str, variables: Sequence[str]
) -> tuple[str, bytes]:
    """Return a program's path in a tree, and how it begins; "" and b"" if it is not found."""
    path = next((each[5:] for each in variables if each.startswith("PATH=")), "")
    folders = [""] if "/" in name else path.split(":")
    for folder in folders:
        place = posixpath.join("/", folder, name)
        if found := await env.rootfs.read(root, place, HEADER_BYTES):
            return place, found
    return "", b""

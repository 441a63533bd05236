"""Read the source of a build on this machine, and compute the digest of its inputs."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.patterns.dockerignore import IGNORE_FILE, parse_dockerignore
from skep.api.patterns.path_patterns import PathPatterns
from skep.api.types.deploys.stack_builds import MAIN_CONTEXT, LocalContext
from skep.client.builds.core.used_paths import list_named_paths, list_used_paths
from skep.client.builds.scan import ContextScanner
from skep.client.compose.core.build_schema import is_url
from skep.client.compose.core.builds import BuildDefinition

_MAX_FILE_BYTES: Final = 16 << 20
_PINNED_COMMIT: Final = re.compile(r"#[0-9a-f]{40}(?::|$)")


@dataclass(frozen=True, slots=True)
class BuildSource:
    """The inputs of a build. `dockerfile` is None if it is in a remote context."""

    definition: BuildDefinition
    dockerfile: bytes | None
    contexts: list[LocalContext]
    warnings: list[str]

    @property
    def may_change_unseen(self) -> bool:
        """Whether a context is at a URL that names no commit, so that its digest says nothing."""
        settings = self.definition.settings
        urls = filter(is_url, (settings.Remote, *settings.NamedContexts.values()))
        return not all(map(_PINNED_COMMIT.search, urls))

    def compute_digest(self, bases: Mapping[str, str] | None = None) -> str:
        """Return a digest of everything that determines the image, except foreign base images.

        It leaves out times, the checkout's path, and the values of secrets, as a cache key does.
        bases:  the identity of each image of another service that the build uses.
        """
        definition = self.definition
        settings = replace(definition.settings, NoCache=False, Pull=False, CacheFrom=())
        if self.dockerfile is not None:
            settings = replace(settings, Dockerfile="")
        files = {
            context.Name: [(entry.Path, entry.Mode, entry.Content) for entry in context.Entries]
            for context in self.contexts
        }
        inputs = settings, definition.platforms, sorted(definition.secrets), self.dockerfile, files
        try:
            content = msgspec.msgpack.encode((inputs, bases) if bases else inputs, order="sorted")
            return hashlib.sha256(content).hexdigest()
        except UnicodeEncodeError:
            raise InvalidArgument("an argument or a label of a build is not valid UTF-8") from None


def read_source(definition: BuildDefinition, *, whole_context: bool = False) -> BuildSource:
    """Read the Dockerfile, and list the files that the build may use. Errors: InvalidArgument."""
    for directory in definition.directories.values():
        if not os.path.isdir(directory):
            raise InvalidArgument(f"the build context {directory} is not a directory")
    dockerfile, own_ignore_file = _read_dockerfile(definition)
    contexts, warnings = [], []
    for name, directory in definition.directories.items():
        is_main = name == MAIN_CONTEXT
        content = own_ignore_file if is_main else None
        if content is None:
            content = _read_optional(Path(directory, IGNORE_FILE)) or b""
        if os.sep == "\\":  # as in Go's filepath package, a backslash separates and never escapes
            content = content.replace(b"\\", b"/")
        try:
            patterns = parse_dockerignore(content)
            ignored = PathPatterns(patterns)
        except InvalidArgument as error:
            raise InvalidArgument(f"{IGNORE_FILE} of {directory}: {error.message}") from error
        wanted = [pattern[1:] for pattern in patterns if pattern.startswith("!")]
        wanted += list_named_paths(dockerfile or b"") if is_main else ()
        scanner = ContextScanner(directory, ignored, definition, wanted)
        paths = list_used_paths(dockerfile or b"") if is_main and not whole_context else ()
        contexts.append(scanner.scan(name, paths))
        warnings += scanner.warnings
    return BuildSource(definition, dockerfile, contexts, warnings)


def _read_dockerfile(definition: BuildDefinition) -> tuple[bytes | None, bytes | None]:
    """Return the Dockerfile, and its own ignore file if it has one."""
    if definition.inline is not None:
        return definition.inline.encode(errors="surrogateescape"), None
    directory = definition.directories.get(MAIN_CONTEXT)
    if directory is None:
        return None, None
    names = [definition.dockerfile] if definition.dockerfile else ["Dockerfile", "dockerfile"]
    for path in (Path(directory, name) for name in names):
        if (content := _read_optional(path)) is not None:
            return content, _read_optional(Path(f"{path}{IGNORE_FILE}"))
    raise InvalidArgument(
        f"there is no {Path(directory, names[0])}: create it, or name the file as `dockerfile`"
    )


def _read_optional(path: Path) -> bytes | None:
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_FILE_BYTES + 1)
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise InvalidArgument(f"cannot read {path}: {reason}") from error
    if len(content) > _MAX_FILE_BYTES:
        raise InvalidArgument(f"{path} is larger than {_MAX_FILE_BYTES >> 20} MiB")
    return content

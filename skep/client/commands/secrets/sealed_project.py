"""Find the sealed files that a project declares for a stack or a pattern, and update them."""

from __future__ import annotations

import argparse
import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePath

from skep.api.errors import InvalidArgument, SkepError
from skep.api.sealed_values import parse_sealed_value
from skep.api.stack_patterns import is_stack_pattern
from skep.api.types.deploys.sealed_secrets import SealedSecret
from skep.client.commands.project.environments import open_project_files, select_environment
from skep.client.compose.core.report import ComposeError, Location
from skep.client.compose.core.sealed_files import iter_sealed_lines, put_sealed_values, put_source
from skep.client.compose.core.values import Section
from skep.client.compose.files import Files, decode_text
from skep.client.compose.load import MergedProject, merge_project
from skep.client.compose.sealed_secrets import read_sealed_secret, select_sealed_secrets


@dataclass(frozen=True, slots=True)
class SealedFile:
    """The sealed file of a secret. It need not exist yet."""

    stack: str
    key: str
    secret_name: str
    definition: Section
    files: Files
    project_directory: PurePath

    @property
    def display_name(self) -> str:
        """The file's name in messages."""
        return self.files.describe(self.definition["sealed"])

    def read(self) -> SealedSecret:
        """Return the file's lines. Errors: ComposeError."""
        return read_sealed_secret(self.files, self.secret_name, self.key, self.definition)

    def check_writable(self, *, has_variables: bool) -> None:
        """Reject a file whose lines do not go with the new ones. Errors: ComposeError."""
        name = self.display_name
        for line in iter_sealed_lines(decode_text(self._read_uncached(), name), name):
            if (stack := parse_sealed_value(line.Value).stack) != self.stack:
                problem = f"the line is for {stack}, not {self.stack}: select that environment"
            elif line.Variable and not has_variables:
                problem = "the file has variables: add --variable NAME or --dotenv"
            elif has_variables and not line.Variable:
                problem = (
                    "the file holds a single value, not variables: leave out --variable and "
                    "--dotenv"
                )
            else:
                continue
            raise ComposeError(
                Location(name, line.Number).describe(f"{problem}, or use a new file")
            )

    def put_values(self, values: Mapping[str, str], source: str = "") -> None:
        """Add or replace lines. The file becomes UTF-8, and keeps its CRLF. Errors: SkepError.

        source:  the plain file that has the values, if any.
        """
        content, name = self._read_uncached(), self.display_name
        text = put_sealed_values(decode_text(content, name), name, values)
        if path := source and _find_relative_path(source, self.project_directory):
            text = put_source(text, path)
        text = text.replace("\n", "\r\n") if b"\r\n" in content else text
        try:
            _replace_file(Path(os.path.realpath(self.definition["sealed"])), text.encode())
        except OSError as error:
            raise SkepError(f"cannot write {name}: {error.strerror}") from error

    def _read_uncached(self) -> bytes:
        """Return the present content, which may have changed while the user typed a value."""
        path, files = self.definition["sealed"], Files(self.files.cwd, None, may_read_pipes=False)
        location = self.definition.locate("sealed")
        return files.read_bytes(path, location) if os.path.exists(path) else b""


class SealedProject:
    """The sealed secrets of the stack or pattern that a command line selects."""

    def __init__(self, args: argparse.Namespace) -> None:
        environment = select_environment(args, allows_pattern=True)
        names = [environment.name if environment else None]
        if environment and is_stack_pattern(environment.stack):
            # Two of the pattern's environments show which settings vary between them.
            names = [environment.expand(suffix).name for suffix in "12"]
        self._projects = [_merge(args, name) for name in names]
        self._definitions = select_sealed_secrets(self._projects[0].model)
        self.stack = environment.stack if environment else self._projects[0].name
        self.keys = sorted(self._definitions)
        if not self.keys:
            raise InvalidArgument(
                f"{self.stack} has no sealed secret: declare one in the compose file, as in "
                "`secrets: {settings: {sealed: settings.sealed}}`"
            )

    def get_file(self, key: str) -> SealedFile:
        """Return the file of a secret. Errors: InvalidArgument."""
        if key not in self._definitions:
            raise InvalidArgument(
                f"{self.stack} has no such secret with `sealed`; it has {', '.join(self.keys)}"
            )
        definition = self._definitions[key]
        (name, path), *others = (self._find_name_and_path(p, key) for p in self._projects)
        if any(other != (name, path) for other in others):
            problem = f"its file or `name` differs among the stacks {self.stack}: use a fixed one"
        elif sum(other["sealed"] == path for other in self._definitions.values()) > 1:
            problem = "another secret has the same file: give each its own"
        else:
            project = self._projects[0]
            return SealedFile(self.stack, key, name, definition, project.files, project.directory)
        raise ComposeError(definition.locate("sealed").describe(problem))

    def _find_name_and_path(self, project: MergedProject, key: str) -> tuple[str, str]:
        definition, prefix = project.model["secrets"].get(key, {}), f"{project.name}_"
        name = definition.get("name") or prefix + key
        if name.startswith(prefix):
            name = f"{self.stack}_{name.removeprefix(prefix)}"
        return name, definition.get("sealed", "")


def _merge(args: argparse.Namespace, environment_name: str | None) -> MergedProject:
    return merge_project(
        args.compose_file,
        os.environ,
        args.env_file,
        ["*"],
        environment_name=environment_name,
        files=open_project_files(args),
        name=args.stack,
    )


def _find_relative_path(file: str, directory: PurePath) -> str:
    """Return a regular file's path from a directory; "" if no build context can have both."""
    path, base = Path(os.path.realpath(file)), Path(os.path.realpath(directory))
    is_near = path.is_relative_to(base) or path.parts[:2] == base.parts[:2]
    return Path(os.path.relpath(path, base)).as_posix() if is_near and path.is_file() else ""


def _replace_file(path: Path, content: bytes) -> None:
    """Replace a file atomically, on any platform: it may have the only copy of its values."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        with temporary.open("xb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        if path.exists():
            shutil.copymode(path, temporary)
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)

"""COPY, ADD and WORKDIR."""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import groupby

from api.errors import InvalidArgument
from api.url_credentials import redact_credentials
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.image_config import with_workdir
from engine.builder.dockerfile.instructions import Add, Copy, Heredoc, SimpleInstruction
from engine.builder.linter.plan_checks import check_workdir, warn_ignored_source
from engine.builder.plan.bases import source_named
from engine.builder.plan.git_url import is_git_url, is_http_url
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.paths import absolute, destination
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    GitFiles,
    InlineFiles,
    LocalFiles,
    MakeDirectory,
    RemoteFile,
    Source,
)

_NUMBERS = re.compile(r"(?:[0-9]+(?::[0-9]+)?)?")


def change_directory(state: StageState, instruction: SimpleInstruction) -> StageState:
    """WORKDIR: the directory is made, and is the user's."""
    written = state.fill(instruction.words[0])
    if not state.has_directory:
        check_workdir(state.scope.linter, instruction.lines, written)
    state = state.configured(with_workdir(state.config, written))
    path = absolute("/", state.config.WorkingDir)
    state.scope.budget.spend_on([path, path])
    state = replace(state, directory=path, has_directory=True)
    if path != "/":
        state = state.stepped(MakeDirectory(path=path, user=state.config.User), instruction)
    return state.recorded(f"WORKDIR {state.config.WorkingDir}", has_layer=path != "/")


def copy(state: StageState, instruction: Copy) -> StageState:
    """COPY and ADD."""
    is_add = isinstance(instruction, Add)
    owner, mode = state.fill(instruction.chown), state.fill(instruction.chmod)
    target = state.fill(instruction.destination)
    sources = [each if each.startswith("<<") else state.fill(each) for each in instruction.sources]
    _check(instruction, sources)
    files: Source = LocalFiles(CONTEXT)
    if instruction.from_:
        state, files = source_named(state, instruction.from_)
    action = CopyFiles(
        parts=_parts(state, instruction, sources, files),
        destination=destination(state.directory, target),
        owner=owner,
        mode=mode,
        exclude=tuple(map(state.fill, instruction.exclude)),
        keeps_parents=instruction.parents,
        # Names are looked up in the tree below, so that such a copy cannot stand alone. BuildKit
        # does not link a copy with --chmod either, so existing directories keep their owners.
        is_link=instruction.link and not mode and _NUMBERS.fullmatch(owner) is not None,
        is_add=is_add,
        unpack=instruction.unpack if isinstance(instruction, Add) else False,
    )
    flags = ["--parents"] if instruction.parents else []
    flags += [f"--chown={owner}"] if owner else []
    flags += [f"--chmod={mode}"] if mode else []
    text = " ".join(
        [instruction.name, *flags, *map(redact_credentials, sources), target, "# buildkit"]
    )
    state.scope.budget.spend_on([action.destination])
    _check_ignored(state, instruction, action)
    return state.stepped(action, instruction).recorded(text, has_layer=True)


def _check(instruction: Copy, sources: list[str]) -> None:
    """Refuse a checksum of what has none. Errors: InvalidArgument."""
    if isinstance(instruction, Add) and instruction.checksum:
        if len(sources) != 1:
            raise InvalidArgument("checksum can't be specified for multiple sources")
        if not (is_git_url(sources[0]) or is_http_url(sources[0])):
            raise InvalidArgument("checksum requires HTTP(S) or Git sources")


def _check_ignored(state: StageState, instruction: Copy, action: CopyFiles) -> None:
    for part in action.parts:
        if part.source == LocalFiles(CONTEXT):
            for path in part.paths:
                if absolute("/", path)[1:] in state.scope.ignored:
                    warn_ignored_source(
                        state.scope.linter, instruction.lines, instruction.name, path
                    )


def _parts(
    state: StageState, instruction: Copy, sources: list[str], files: Source
) -> tuple[CopyPart, ...]:
    """Return the sources in order, paths of one folder together."""
    documents = {f"<<{each.name}": each for each in instruction.heredocs}
    parts: list[CopyPart] = []
    for path in sources:
        if path in documents:
            part = _document(state, documents[path])
        elif isinstance(instruction, Add) and (is_git_url(path) or is_http_url(path)):
            part = CopyPart(source=_remote(state, instruction, path))
        elif is_git_url(path) or is_http_url(path):
            kind = "a git ref" if is_git_url(path) else "a URL"
            raise InvalidArgument(f"source can't be {kind} for COPY")
        else:
            part = CopyPart(source=files, paths=(path,))
        parts.append(part)
    merged: list[CopyPart] = []
    for source, group in groupby(parts, key=lambda part: part.source):
        if isinstance(source, type(files)):
            paths = tuple(path for part in group for path in part.paths)
            merged.append(CopyPart(source=source, paths=paths))
        else:
            merged += group
    return tuple(merged)


def _document(state: StageState, document: Heredoc) -> CopyPart:
    content = document.content
    state.scope.budget.spend(len(content))
    if document.expand:
        content = expand(content, state.variables, keeps_quotes=True, budget=state.scope.budget)
    return CopyPart(
        source=InlineFiles(((document.name, content.encode()),)), paths=(document.name,)
    )


def _remote(state: StageState, instruction: Add, address: str) -> Source:
    checksum = state.fill(instruction.checksum)
    if is_git_url(address):
        return GitFiles(address, keep_git_dir=instruction.keep_git_dir, checksum=checksum)
    return RemoteFile(address, checksum=checksum)

"""Plan the steps of COPY (`--from`, `--link`, `--chown`, `--parents`), ADD and WORKDIR."""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import groupby

from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.image_config import with_workdir
from engine.builder.dockerfile.instructions import Add, Copy, Heredoc, SimpleInstruction
from engine.builder.linter.checks import check_workdir, warn_ignored_source
from engine.builder.plan.bases import resolve_from_source
from engine.builder.plan.git_url import is_git_url, is_http_url
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.paths import resolve_destination, to_absolute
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
from skep.api.errors import InvalidArgument
from skep.api.url_credentials import redact_credentials

_NUMERIC_OWNER = re.compile(r"(?:[0-9]+(?::[0-9]+)?)?")


def apply_workdir(state: StageState, instruction: SimpleInstruction) -> StageState:
    """Apply WORKDIR, which creates the directory, owned by the current user."""
    workdir = state.expand_word(instruction.words[0])
    if not state.has_workdir:
        check_workdir(state.scope.linter, instruction.lines, workdir)
    state = state.with_config(with_workdir(state.config, workdir))
    path = to_absolute("/", state.config.WorkingDir)
    state.scope.budget.charge_strings([path, path])
    state = replace(state, directory=path, has_workdir=True)
    if path != "/":
        state = state.with_layer_step(MakeDirectory(path=path, user=state.config.User), instruction)
    return state.append_history(f"WORKDIR {state.config.WorkingDir}", has_layer=path != "/")


def apply_copy(state: StageState, instruction: Copy) -> StageState:
    """Apply COPY or ADD."""
    is_add = isinstance(instruction, Add)
    owner, mode = state.expand_word(instruction.chown), state.expand_word(instruction.chmod)
    destination = state.expand_word(instruction.destination)
    sources = [
        source if source.startswith("<<") else state.expand_word(source)
        for source in instruction.sources
    ]
    _check_checksum(instruction, sources)
    from_source: Source = LocalFiles(CONTEXT)
    if instruction.from_:
        state, from_source = resolve_from_source(state, instruction.from_)
    action = CopyFiles(
        parts=_build_parts(state, instruction, sources, from_source),
        destination=resolve_destination(state.directory, destination),
        owner=owner,
        mode=mode,
        exclude=tuple(map(state.expand_word, instruction.exclude)),
        keeps_parents=instruction.parents,
        # `COPY --link` is ignored with a named owner, which must be looked up in the lower layers.
        # As in BuildKit, it is also ignored with --chmod, so existing directories keep their
        # owners.
        is_link=instruction.link and not mode and _NUMERIC_OWNER.fullmatch(owner) is not None,
        is_add=is_add,
        unpack=instruction.unpack if isinstance(instruction, Add) else False,
    )
    flags = ["--parents"] if instruction.parents else []
    flags += [f"--chown={owner}"] if owner else []
    flags += [f"--chmod={mode}"] if mode else []
    history_text = " ".join(
        [instruction.name, *flags, *map(redact_credentials, sources), destination, "# buildkit"]
    )
    state.scope.budget.charge_strings([action.destination])
    _check_ignored(state, instruction, action)
    return state.with_layer_step(action, instruction).append_history(history_text, has_layer=True)


def _check_checksum(instruction: Copy, sources: list[str]) -> None:
    """Reject `--checksum` unless there is one HTTP or Git source. Errors: InvalidArgument."""
    if isinstance(instruction, Add) and instruction.checksum:
        if len(sources) != 1:
            raise InvalidArgument("checksum can't be specified for multiple sources")
        if not (is_git_url(sources[0]) or is_http_url(sources[0])):
            raise InvalidArgument("checksum requires HTTP(S) or Git sources")


def _check_ignored(state: StageState, instruction: Copy, action: CopyFiles) -> None:
    for part in action.parts:
        if part.source == LocalFiles(CONTEXT):
            for path in part.paths:
                if to_absolute("/", path)[1:] in state.scope.ignored:
                    warn_ignored_source(
                        state.scope.linter, instruction.lines, instruction.name, path
                    )


def _build_parts(
    state: StageState, instruction: Copy, sources: list[str], from_source: Source
) -> tuple[CopyPart, ...]:
    """Return the sources in order, grouping consecutive paths of the same context or stage."""
    heredocs = {f"<<{heredoc.name}": heredoc for heredoc in instruction.heredocs}
    parts: list[CopyPart] = []
    for path in sources:
        if path in heredocs:
            part = _create_heredoc_part(state, heredocs[path])
        elif isinstance(instruction, Add) and (is_git_url(path) or is_http_url(path)):
            part = CopyPart(source=_create_remote_source(state, instruction, path))
        elif is_git_url(path) or is_http_url(path):
            kind = "a git ref" if is_git_url(path) else "a URL"
            raise InvalidArgument(f"source can't be {kind} for COPY")
        else:
            part = CopyPart(source=from_source, paths=(path,))
        parts.append(part)
    merged: list[CopyPart] = []
    for source, group in groupby(parts, key=lambda part: part.source):
        if isinstance(source, type(from_source)):
            paths = tuple(path for part in group for path in part.paths)
            merged.append(CopyPart(source=source, paths=paths))
        else:
            merged += group
    return tuple(merged)


def _create_heredoc_part(state: StageState, heredoc: Heredoc) -> CopyPart:
    content = heredoc.content
    state.scope.budget.charge(len(content))
    if heredoc.expand:
        content = expand(content, state.variables, keep_quotes=True, budget=state.scope.budget)
    return CopyPart(source=InlineFiles(((heredoc.name, content.encode()),)), paths=(heredoc.name,))


def _create_remote_source(state: StageState, instruction: Add, url: str) -> Source:
    checksum = state.expand_word(instruction.checksum)
    if is_git_url(url):
        return GitFiles(url, keep_git_dir=instruction.keep_git_dir, checksum=checksum)
    return RemoteFile(url, checksum=checksum)

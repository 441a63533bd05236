"""RUN: its command with all that it finds around it."""

from __future__ import annotations

from dataclasses import replace
from itertools import chain

from engine.builder.dockerfile.heredocs import script_heredoc, shell_text
from engine.builder.dockerfile.instructions import CommandSpec, Run
from engine.builder.plan.bases import source_named
from engine.builder.plan.builtin_args import CACHE_MOUNT_NS
from engine.builder.plan.configure import command_words
from engine.builder.plan.mount_flags import MountFlag, read_mounts
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import InlineFiles, LocalFiles, Mount, RunCommand

_SCRIPTS = "/dev/pipes"
_PROXIES = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy")
_HIDDEN = "****"


def run(state: StageState, instruction: Run) -> StageState:
    """Return the stage after a command."""
    command = instruction.command
    if command.shell_text is not None:
        command = CommandSpec(shell_text=shell_text(instruction))
    mounts: list[Mount] = []
    document = script_heredoc(instruction)
    if document is not None and document.content.startswith("#!"):
        state.scope.budget.spend_on([document.content])
        command = CommandSpec(shell_text=f"{_SCRIPTS}/{document.name}")
        mounts.append(_script_mount(document.name, document.content))
    words = command_words(state, command)
    for flag in read_mounts(instruction.mounts, state.directory, state.fill):
        state, mount = _mount(state, flag)
        mounts.append(mount)
    # Before the copies are made: in the step, in the text of its id, and in the history.
    state.scope.budget.spend_on(chain(words * 3, state.variables, state.variables.values()))
    action = RunCommand(
        arguments=tuple(words),
        environment=tuple(f"{name}={value}" for name, value in state.variables.items()),
        proxies=_proxies(state),
        directory=state.directory,
        user=state.config.User,
        mounts=tuple(mounts),
        network=instruction.network,
        is_privileged=instruction.security == "insecure",
    )
    state.scope.budget.spend_on([state.directory, action.user, *(each.target for each in mounts)])
    secret = {mount.variable: _HIDDEN for mount in mounts if mount.variable}
    text = " ".join(["RUN", *_arguments(state), *words, "# buildkit"])
    return state.stepped(action, instruction, secret).recorded(text, has_layer=True)


def _arguments(state: StageState) -> list[str]:
    """Return the arguments that a command may read, as the history has them: `|1 NAME=value`."""
    pairs = [f"{name}={state.variables.get(name, '')}" for name in state.arguments]
    return [f"|{len(pairs)}", *pairs] if pairs else []


def _mount(state: StageState, flag: MountFlag) -> tuple[StageState, Mount]:
    """Return a mount with its source; a new cache may be filled from one, a bind always is."""
    namespace = state.scope.options.build_args.get(CACHE_MOUNT_NS)
    if namespace and flag.mount.kind == "cache":
        flag = replace(flag, mount=replace(flag.mount, id=f"{namespace}/{flag.mount.id}"))
    if flag.from_:
        state, source = source_named(state, flag.from_)
        return state, replace(flag.mount, source=source)
    if flag.mount.kind == "bind":
        return state, replace(flag.mount, source=LocalFiles(CONTEXT))
    return state, flag.mount


def _script_mount(name: str, content: str) -> Mount:
    source = InlineFiles(((name, content.encode()),), mode=0o755)
    return Mount(kind="bind", target=_SCRIPTS, source=source, read_only=True)


def _proxies(state: StageState) -> tuple[str, ...]:
    """Return the client's proxies in both spellings, which no ARG needs to name."""
    given = {
        name.lower(): value
        for name, value in state.scope.options.build_args.items()
        if value and name.lower() in _PROXIES
    }
    return tuple(
        f"{spelling}={value}"
        for name, value in sorted(given.items())
        for spelling in (name.upper(), name)
    )

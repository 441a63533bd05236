"""Plan the step of a RUN: its command, environment and mounts."""

from __future__ import annotations

from dataclasses import replace
from itertools import chain

from engine.builder.dockerfile.instructions import CommandSpec, Run
from engine.builder.dockerfile.lexer import build_shell_script, find_script_heredoc
from engine.builder.plan.bases import resolve_from_source
from engine.builder.plan.configure import to_argv
from engine.builder.plan.mount_flags import MountFlag, parse_mounts
from engine.builder.plan.options import CACHE_MOUNT_NS, CONTEXT, ContextKind
from engine.builder.plan.state import StageState
from engine.builder.plan.steps import InlineFiles, LocalFiles, Mount, RunCommand
from skep.api.errors import InvalidArgument

_SCRIPT_DIR = "/dev/pipes"
_PROXY_ARGS = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy")
_REDACTED = "****"


def apply_run(state: StageState, instruction: Run) -> StageState:
    """Apply RUN, and return the new state."""
    command = instruction.command
    if command.shell_text is not None:
        command = CommandSpec(shell_text=build_shell_script(instruction))
    mounts: list[Mount] = []
    heredoc = find_script_heredoc(instruction)
    if heredoc is not None and heredoc.content.startswith("#!"):
        state.scope.budget.charge_strings([heredoc.content])
        command = CommandSpec(shell_text=f"{_SCRIPT_DIR}/{heredoc.name}")
        mounts.append(_create_script_mount(heredoc.name, heredoc.content))
    args = to_argv(state, command)
    if not args and state.scope.options.context_kind is ContextKind.CLASSIC:
        args = list(state.config.Cmd or ())  # the classic builder runs the stage's CMD
    if not args:
        raise InvalidArgument("RUN needs a command: the list is empty")
    for flag in parse_mounts(instruction.mounts, state.directory, state.expand_word):
        state, mount = _resolve_mount(state, flag)
        mounts.append(mount)
    # Charge for the arguments three times: the step, the step ID and the history each copy them.
    state.scope.budget.charge_strings(chain(args * 3, state.variables, state.variables.values()))
    action = RunCommand(
        arguments=tuple(args),
        environment=tuple(f"{name}={value}" for name, value in state.variables.items()),
        proxies=_get_proxy_variables(state),
        directory=state.directory,
        user=state.config.User,
        mounts=tuple(mounts),
        network=instruction.network,
        is_privileged=instruction.security == "insecure",
    )
    state.scope.budget.charge_strings(
        [state.directory, action.user, *(mount.target for mount in mounts)]
    )
    redacted = {mount.variable: _REDACTED for mount in mounts if mount.variable}
    history_text = " ".join(["RUN", *_format_history_args(state), *args, "# buildkit"])
    return state.with_layer_step(action, instruction, redacted).append_history(
        history_text, has_layer=True
    )


def _format_history_args(state: StageState) -> list[str]:
    """Format the stage's ARGs as the image history records them: `|1 NAME=value`."""
    pairs = [f"{name}={state.variables.get(name, '')}" for name in state.arg_names]
    return [f"|{len(pairs)}", *pairs] if pairs else []


def _resolve_mount(state: StageState, flag: MountFlag) -> tuple[StageState, Mount]:
    """Resolve a mount's source. Bind mounts default to the context; others have no default."""
    namespace = state.scope.options.build_args.get(CACHE_MOUNT_NS)
    if namespace and flag.mount.kind == "cache":
        flag = replace(flag, mount=replace(flag.mount, id=f"{namespace}/{flag.mount.id}"))
    if flag.from_:
        state, source = resolve_from_source(state, flag.from_)
        return state, replace(flag.mount, source=source)
    if flag.mount.kind == "bind":
        return state, replace(flag.mount, source=LocalFiles(CONTEXT))
    return state, flag.mount


def _create_script_mount(name: str, content: str) -> Mount:
    source = InlineFiles(((name, content.encode()),), mode=0o755)
    return Mount(kind="bind", target=_SCRIPT_DIR, source=source, read_only=True)


def _get_proxy_variables(state: StageState) -> tuple[str, ...]:
    """Return the proxy build arguments in upper and lower case, even if no ARG declares them."""
    proxies = {
        name.lower(): value
        for name, value in state.scope.options.build_args.items()
        if value and name.lower() in _PROXY_ARGS
    }
    return tuple(
        f"{spelling}={value}"
        for name, value in sorted(proxies.items())
        for spelling in (name.upper(), name)
    )

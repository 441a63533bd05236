"""Admission checks for services that get new secrets and configs without a restart."""

from __future__ import annotations

import json
import posixpath

from manager.state.core.transaction import Transaction
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.change_mode import (
    MODE_LABEL,
    RESERVED_PREFIX,
    SIGNAL_LABEL,
    ChangeMode,
    get_change_mode,
    get_change_signal,
    is_reloadable,
    parse_change_mode,
    split_target,
)
from skep.api.labels.secret_variables import VariableSource, list_sources, list_variable_sources
from skep.api.signals import parse_signal
from skep.api.types.services import ServiceSpec

_UNCATCHABLE_SIGNALS = ("KILL", "STOP")
_MAX_QUOTED_LENGTH = 100


def check_mode_label(spec: ServiceSpec) -> None:
    """Reject an invalid change mode. Errors: InvalidSpec."""
    mode = spec.Labels.get(MODE_LABEL, ChangeMode.RESTART)
    if parse_change_mode(mode) is None:
        raise InvalidSpec(f"label {MODE_LABEL} is {_quote(mode)}: write restart, signal or none")


def check_signal_label(spec: ServiceSpec) -> None:
    """Reject a signal that is invalid, or would never be sent. Errors: InvalidSpec."""
    if SIGNAL_LABEL not in spec.Labels:
        return
    if get_change_mode(spec.Labels) is not ChangeMode.SIGNAL:
        raise InvalidSpec(f"label {SIGNAL_LABEL} has no effect without {MODE_LABEL}=signal")
    signal = get_change_signal(spec.Labels)
    try:
        is_valid = parse_signal(signal) not in map(parse_signal, _UNCATCHABLE_SIGNALS)
    except InvalidArgument:
        is_valid = False
    if not is_valid:
        raise InvalidSpec(
            f"label {SIGNAL_LABEL} is {_quote(signal)}: name a signal that a process can handle, "
            "such as SIGHUP or SIGUSR1"
        )


def check_reloadable(spec: ServiceSpec) -> list[str]:
    """Reject paths that conflict with the directory of secrets; return warnings.

    Errors:  InvalidSpec.
    """
    container = spec.TaskTemplate.ContainerSpec
    if container is None or not is_reloadable(spec.Labels):
        return []
    targets = [source.path for source in list_sources(spec.TaskTemplate)]
    for mount in container.Mounts if targets else ():
        if directory := split_target(posixpath.normpath(mount.Target))[0]:
            raise InvalidSpec(
                f"the mount at {_quote(mount.Target)} conflicts with {MODE_LABEL}, which makes "
                f"{directory} a read-only mount of its own: choose another target"
            )
    _check_targets(targets)
    return [
        f"a new version of {source.kind} {source.name} replaces the tasks despite {MODE_LABEL}, "
        "because it is an environment variable"
        for source in _list_variable_sources(spec)
    ]


def _check_targets(targets: list[str]) -> None:
    targets_by_name: dict[str, str] = {}
    for target in targets:
        directory, name = split_target(target)
        if directory and (not name or name.startswith(RESERVED_PREFIX)):
            raise InvalidSpec(
                f"the target {_quote(target)} conflicts with {MODE_LABEL}, which reserves "
                f'{directory} and its names that begin with "{RESERVED_PREFIX}": choose another'
            )
        if (other := targets_by_name.setdefault(name, target)) != target:
            raise InvalidSpec(
                f"the targets {_quote(other)} and {_quote(target)} are one file with {MODE_LABEL}: "
                "rename one"
            )


def check_variable_templates(tx: Transaction, spec: ServiceSpec) -> None:
    """Reject a template as a variable, which would go stale when a file that it includes changes.

    Errors:  InvalidSpec.
    """
    for source in _list_variable_sources(spec) if is_reloadable(spec.Labels) else ():
        content = tx.secrets.get(source.id) or tx.configs.get(source.id)
        if content is not None and content.spec.Templating and content.spec.Templating.Name:
            raise InvalidSpec(
                f"{source.kind} {source.name} is a template and an environment variable, so it "
                f"could not follow the files that it includes: use {MODE_LABEL}=restart"
            )


def _list_variable_sources(spec: ServiceSpec) -> list[VariableSource]:
    return list_variable_sources(spec.TaskTemplate, spec.Labels)


def _quote(text: str) -> str:
    return json.dumps(text[:_MAX_QUOTED_LENGTH])

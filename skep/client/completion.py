"""Complete a command line: `skep __complete WORDS... CURRENT_WORD`.

The output follows Cobra's completion protocol, so docker's completion works for `docker rollout`.
Each candidate is a line `WORD<tab>DESCRIPTION`. The final line is a directive: `:0` enables file
completion, `:4` disables it, and `:6` also suppresses the trailing space.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any

from skep.api.access.roles import BUILT_IN_ROLES, KINDS, VERBS
from skep.api.errors import SkepError
from skep.client.command_line import CommandParser, find_command
from skep.client.command_table import Entry, list_children, load_command
from skep.client.commands.project.environments import find_environments, open_project_files
from skep.client.commands.project.lookup import fetch_stack, find_optional_project
from skep.client.connection.api_client import connect, limit_request_timeout
from skep.client.connection.flags import SWITCHES, VALUE_FLAGS, add_connection_flags
from skep.client.core.project import list_short_names
from skep.client.docker_config import get_config_dir, list_context_names
from skep.client.help import LABELS_TOPIC
from skep.client.help_layout import describe_argument
from skep.client.output.terminal import print_lines

Candidates = Mapping[str, str] | None
"""Maps each candidate to its description; None requests file name completion."""

_TIMEOUT_S = 2.0
_FILE_METAVARS = ("FILE", "DIR", "DIRECTORY", "PATH")
_CONNECTION_FLAGS = {**{flag: text for flag, (_, text) in VALUE_FLAGS.items()}, **SWITCHES}
# Maps an argument's metavar to the route that lists the objects and the key path of their names.
_LIST_ROUTES = {
    "SERVICE": ("/services", ("Spec", "Name")),
    "SECRET": ("/secrets", ("Spec", "Name")),
    "CONFIG": ("/configs", ("Spec", "Name")),
    "NODE": ("/nodes", ("Description", "Hostname")),
    "STACK": ("/services", ("Spec", "Labels", "com.docker.stack.namespace")),
    "USER": ("/cluster/access/users", ("Name",)),
    "SCOPE": ("/cluster/access/scopes", ("Name",)),
}
_STATIC_VALUES: Mapping[str, Sequence[str]] = {
    "FORMAT": ("json", "table"),
    "VERB": VERBS,
    "KIND": KINDS,
    "ROLE": [role.Name for role in BUILT_IN_ROLES],
}


def print_candidates(words: Sequence[str]) -> None:
    """Print the completions of the last word. On an error, offer no candidates."""
    *previous_words, current = words or [""]
    if current.startswith("--") and "=" in current:
        flag, _, current = current.partition("=")
        previous_words.append(flag)
    try:
        candidates = _list_candidates(previous_words, current)
    except SkepError:
        candidates = {}
    prefix = current.rpartition("=")[2]  # for LABEL=VALUE, as for flags, complete only the value
    lines = [
        f"{word}\t{text}".rstrip()
        for word, text in (candidates or {}).items()
        if word.startswith(prefix)
    ]
    is_partial = any(line.partition("\t")[0].endswith(("=", ".", "-", "/")) for line in lines)
    print_lines([*lines, ":0" if candidates is None else ":6" if is_partial else ":4"])


def _list_candidates(previous_words: Sequence[str], current: str) -> Candidates:
    entry, flags, remaining = find_command(previous_words)
    if entry.name == "help":
        return _complete_help(remaining, current)
    if entry.target:
        command = load_command(entry)
        if command.parses_own_arguments:
            return None
        return _complete_argument(CommandParser(entry, command), [*flags, *remaining], current)
    if remaining:
        flag = "--context" if remaining == ["-c"] else remaining[0]
        return _list_values(VALUE_FLAGS[flag][0], flags) if flag in VALUE_FLAGS else {}
    return _CONNECTION_FLAGS if current.startswith("-") else _list_commands(entry)


def _complete_help(words: Sequence[str], current: str) -> Candidates:
    if LABELS_TOPIC in words[:1]:
        from skep.client.label_help import complete_label_name  # noqa: PLC0415 - slow to import

        return complete_label_name(current)
    entry, _, remaining = find_command(words)
    topics = {} if words else {LABELS_TOPIC: "explain the skep.* labels"}
    return {} if entry.target or remaining else _list_commands(entry) | topics


def _list_commands(group: Entry) -> dict[str, str]:
    return {word: child.summary for word, child in list_children(group).items()}


def _complete_argument(parser: CommandParser, words: Sequence[str], current: str) -> Candidates:
    flags = {name: action for action in parser.arguments for name in action.option_strings}
    value_flags = {*VALUE_FLAGS, *(name for name, action in flags.items() if action.nargs != 0)}
    if words and words[-1] in value_flags:
        if words[-1] not in flags:
            return None  # the hidden connection flags take file paths
        return _complete_value(flags[words[-1]], words[:-1], current)
    if current.startswith("-"):
        return {name: describe_argument(flags[name]) for name in flags if name.startswith("--")}
    position = sum(
        not word.startswith("-") and previous not in value_flags
        for previous, word in zip(["", *words], words, strict=False)
    )
    positionals = [action for action in parser.arguments if not action.option_strings]
    if position >= len(positionals) and not (positionals and positionals[-1].nargs in ("*", "+")):
        return {}
    action = positionals[min(position, len(positionals) - 1)]
    if action.metavar == "SERVICE" and parser.get_default("is_daily_verb"):
        names = _list_project_services(parser, words)
        # `exec` and `run`, which take one service, also take those of other stacks.
        if action.nargs or any(name.startswith(current) for name in names):
            return dict.fromkeys(names, "")
    return _complete_value(action, words, current)


def _list_project_services(parser: CommandParser, words: Sequence[str]) -> list[str]:
    """Return the short names of a project's services; from its files, if those have all."""
    args, _ = parser.parse_known_args([*(w for w in words if w not in ("-h", "--help")), "SERVICE"])
    project = find_optional_project(args)
    if project is None:
        return []
    names = set(project.services)
    if not project.file or project.has_includes:
        with suppress(SkepError), limit_request_timeout(_TIMEOUT_S):
            if (api := connect(args)).endpoint.scheme != "ssh":
                names.update(list_short_names(fetch_stack(api, project)))
    return sorted(names)


def _complete_value(action: argparse.Action, words: Sequence[str], current: str) -> Candidates:
    if action.dest == "swarm_labels":
        from skep.client.label_help import complete_swarm_label  # noqa: PLC0415 - slow to import

        return complete_swarm_label(current)
    if action.metavar == "SERVICE=REPLICAS":
        names = {} if "=" in current else _list_values("SERVICE", words)
        return {f"{name}=": "" for name in names or ()}
    if action.metavar == "ENV":
        return _list_environments(words)
    if action.choices:
        return dict.fromkeys(map(str, action.choices), "")
    return _list_values(str(action.metavar or action.dest.upper()), words)


def _list_environments(words: Sequence[str]) -> Candidates:
    """Return the declared names, and the prefixes of patterns, each with its stack."""
    paths = [path for flag, path in pairwise(words) if flag in ("-c", "--compose-file")]
    args = argparse.Namespace(compose_file=paths)
    open_project_files(args, may_read_pipes=False)
    return {entry.key.removesuffix("*"): entry.stack for entry in find_environments(args).declared}


def _list_values(metavar: str, words: Sequence[str]) -> Candidates:
    if metavar in _FILE_METAVARS:
        return None
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, exit_on_error=False)
    add_connection_flags(parser)
    try:
        args, _ = parser.parse_known_args(words)
    except argparse.ArgumentError:
        return {}
    if metavar == "CONTEXT":
        names = list_context_names(get_config_dir(args))
    elif metavar in _LIST_ROUTES:
        names = _fetch_names(args, *_LIST_ROUTES[metavar])
    else:
        names = list(_STATIC_VALUES.get(metavar, ()))
    return dict.fromkeys(names, "")


def _fetch_names(args: argparse.Namespace, route: str, keys: Sequence[str]) -> list[str]:
    api = connect(args)
    if api.endpoint.scheme == "ssh":  # an SSH login is slow and may prompt for a password
        return []
    values: list[Any] = api.get(route, list[dict[str, Any]], timeout_s=_TIMEOUT_S)
    for key in keys:
        values = [value[key] for value in values if value.get(key)]
    return sorted(values)

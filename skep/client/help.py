"""Help for commands, groups and labels, and suggestions for unknown commands."""

from __future__ import annotations

import argparse
import difflib
import sys

from skep.client.command import Command, UsageError
from skep.client.command_line import CommandParser, find_command
from skep.client.command_table import (
    DAILY_SECTION,
    ENTRIES,
    ROOT,
    SECTIONS,
    Entry,
    list_children,
    load_command,
)
from skep.client.connection.flags import VALUE_FLAGS, describe_connection_flags
from skep.client.exit_codes import ExitCode
from skep.client.help_layout import format_list, wrap

LABELS_TOPIC = "labels"
# Docker's commands, keyed by the `skep` command group in which users might try them.
_DOCKER_COMMANDS = {
    "": "attach build builder buildx commit compose container context cp create diff export "
    "history image images import info inspect kill load login logout pause port pull push "
    "rename restart rm rmi run save search start stats stop swarm system tag unpause update volume "
    "wait",
    "config": "inspect",
    "network": "connect create disconnect inspect ls prune rm",
    "node": "demote inspect promote ps rm update",
    "secret": "inspect",
    "service": "create inspect rm update",
}
_DOCKER_ALIASES = {"list": "ls", "remove": "rm", "down": "rm"}
_SYNONYMS = {"up": ["deploy"], "down": ["stack rm"], "history": ["stack history"]}
_ROOT_DESCRIPTION = (
    "Skep is a container engine and swarm orchestrator that speaks the Docker Engine API. `skep` "
    "deploys and operates stacks and services; use `docker` for single containers. Both reach the "
    "same daemon: `skep` follows Docker's contexts and DOCKER_HOST."
)
_SHORT_DESCRIPTION = "Skep runs your compose file on a cluster. Use `docker` for single containers."
_FIRST_STEPS = ("cluster", "login", "secret", "dashboard")


def _format_short_help() -> str:
    """Return the help of `skep` itself, which fits 24 lines of 80 columns."""
    sections = {
        DAILY_SECTION: SECTIONS[DAILY_SECTION],
        "Anywhere": [ENTRIES[n] for n in _FIRST_STEPS],
    }
    parts = [f"Usage: skep [OPTIONS] COMMAND\n{wrap(_SHORT_DESCRIPTION)}"]
    for title, entries in sections.items():
        parts.append(format_list(title, [(e.name, e.summary) for e in entries], min_width=9))
    parts.append(
        "Run `skep COMMAND --help` for a command's options and examples.\n"
        "Run `skep help --all` for all commands, and `skep help labels` for the labels."
    )
    return "\n\n".join(parts) + "\n"


def format_group_help(group: Entry, *, shows_all: bool = False) -> str:
    """Return the help of a group, or of `skep` itself."""
    if group is ROOT and not shows_all:
        return _format_short_help()
    prog = f"skep {group.name}".rstrip()
    parts = [f"Usage: {prog} [OPTIONS] COMMAND"]
    if group is ROOT:
        parts.append(wrap(_ROOT_DESCRIPTION))
        for title, entries in SECTIONS.items():
            rows = [(entry.name, entry.summary) for entry in entries if " " not in entry.name]
            parts.append(format_list(title, rows, min_width=14))
        version = ("-v, --version", "show the version, and exit")
        parts.append(format_list("Options", [*describe_connection_flags(), version]))
    else:
        parts.append(wrap(f"{group.summary[0].upper()}{group.summary[1:]}."))
        children = list_children(group).items()
        parts.append(format_list("Commands", [(name, child.summary) for name, child in children]))
    parts.append(f"Run `{prog} COMMAND --help` for a command's options and examples.")
    if group is ROOT:
        parts[-1] += "\nRun `skep help labels` for the labels that turn on Skep's features."
    return "\n\n".join(parts) + "\n"


def format_label_help(word: str) -> str:
    """Return the help for the label named `word`, and list the labels with that prefix."""
    from skep.client import label_help  # noqa: PLC0415 - it loads the table of labels

    label, labels = label_help.select_labels(word)
    parts = []
    if label:
        facts = label_help.describe_label(label) | {"Guide": f"docs/{label.topic.page}"}
        rows = [("Purpose", label.help), *facts.items()]
        parts.append(format_list(label.name, rows))
    for topic, group in label_help.group_by_topic(labels).items():
        rows = [(member.name, member.help) for member in group]
        parts.append(format_list(label_help.format_title(topic), rows))
    if labels:
        parts.append("Run `skep help labels NAME` for a label's values, default and place.")
    return "\n\n".join(parts) + "\n"


def explain_unknown_word(group: Entry, word: str) -> str:
    """Return the error message for an unknown subcommand of this group."""
    if word in (*VALUE_FLAGS, "-H", "-c"):
        return f"{word} needs a value"
    if word.startswith("-"):
        return f"unknown flag {word}: a command's own flags come after the command"
    name = f"{group.name} {word}".lstrip()
    if name in ("label", LABELS_TOPIC):
        return f"unknown command `{word}`. Did you mean `skep help labels` or `skep cluster label`?"
    if word in _DOCKER_COMMANDS.get(group.name, "").split() and name not in _SYNONYMS:
        hint = ", or `docker service update -d --force` for a service" if name == "restart" else ""
        return f"`{name}` is a command of docker, which works with Skep: run `docker {name}`{hint}"
    children = list_children(group)
    nearest = difflib.get_close_matches(_DOCKER_ALIASES.get(word, word), children, n=1)
    names = (
        _SYNONYMS.get(name)
        or [other for other in ENTRIES if group is ROOT and other.endswith(f" {word}")]
        or [children[match].name for match in nearest]
        or [child.name for last_word, child in children.items() if last_word.startswith(word)]
    )
    suggestions = " or ".join(f"`skep {other}`" for other in names)
    return f"unknown command `{word}`" + (f". Did you mean {suggestions}?" if names else "")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "words",
        nargs="*",
        metavar="COMMAND",
        help="a command or a group; or `labels`, followed by a label's name or prefix",
    )
    parser.add_argument(
        "-a", "--all", action="store_true", help="list all commands and global options"
    )


def _print_help(args: argparse.Namespace) -> int | None:
    if args.words[:1] == [LABELS_TOPIC]:
        sys.stdout.write("\n".join([*map(format_label_help, args.words[1:] or [""])]))
        return ExitCode.OK
    entry, _, remaining = find_command(args.words)
    if not entry.target:
        if remaining:
            raise UsageError(explain_unknown_word(entry, remaining[0]))
        sys.stdout.write(format_group_help(entry, shows_all=args.all))
        return ExitCode.OK
    command = load_command(entry)
    if command.parses_own_arguments:
        return command.run(argparse.Namespace(arguments=["--help"]))
    sys.stdout.write(CommandParser(entry, command).format_help())
    return ExitCode.OK


HELP = Command(
    description="Show the help of a command, or list the commands of a group. `skep help labels` "
    "explains the `skep.*` labels; it needs no cluster.",
    examples=(
        "skep help --all",
        "skep help rollout promote",
        "skep help labels",
        "skep help labels rollout",
        "skep help labels skep.rollout.steps",
    ),
    add_arguments=_add_arguments,
    run=_print_help,
)

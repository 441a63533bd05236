"""Format the reference page of the table of commands, with the texts of `--help`."""

from __future__ import annotations

import argparse

from msgspec.structs import replace

from manager.startup.options import add_flags as add_manager_flags
from reference.markdown import escape, format_block, format_table
from skep.client.command_line import CommandParser
from skep.client.command_table import SECTIONS, Entry, list_children, load_command
from skep.client.connection.flags import VALUE_FLAGS, describe_connection_flags
from skep.client.help_layout import describe_argument, format_term, format_usage

_INTRODUCTION = """\
# Commands

Every command of `skep`, as `skep COMMAND --help` describes it. [The command line](cli.md) explains
connections, output formats and exit codes.

## Global options

Each command that calls the API takes these options. The short form `-c` works only before the
command's name.
"""


def format_page() -> str:
    """Return the page."""
    flags = [(f"`{flag.strip()}`", text) for flag, text in describe_connection_flags()]
    parts = [_INTRODUCTION, format_table(("option", "meaning"), flags)]
    for title, entries in SECTIONS.items():
        parts += [f"## {title}\n", _format_index([e for e in entries if " " not in e.name])]
        for entry in entries:
            parts.append(f"{'#' * (3 + entry.name.count(' '))} skep {entry.name}\n")
            if entry.target:
                parts += _format_command(entry)
            else:
                parts.append(_format_index(list(list_children(entry).values())))
    return "\n".join(parts)


def _format_index(entries: list[Entry]) -> str:
    rows = [(f"[`skep {e.name}`](#skep-{e.name.replace(' ', '-')})", e.summary) for e in entries]
    return format_table(("command", "purpose"), rows)


def _format_command(entry: Entry) -> list[str]:
    command = load_command(entry)
    if entry.name == "manager":  # it passes its arguments on to the manager's own parser
        command = replace(command, add_arguments=add_manager_flags)
    parser = CommandParser(entry, command)
    parts = [
        format_block([format_usage(parser.prog, parser.arguments)]),
        f"{escape(command.description)}\n",
    ]
    shared_flags = {"--help", *(VALUE_FLAGS if command.has_connection_flags else ())}
    actions = [a for a in parser.arguments if shared_flags.isdisjoint(a.option_strings)]
    if entry.name == "daemon":
        # The flags that set a key of daemon.json have that key's row in options.md.
        actions = [a for a in actions if a.dest in ("config_file", "validate", "version")]
        parts.append("[Daemon options](options.md) lists these keys and their flags.\n")
    if actions:
        actions.sort(key=lambda action: bool(action.option_strings))
        rows = [(f"`{format_term(a).strip()}`", _describe(a)) for a in actions]
        parts.append(format_table(("argument", "meaning"), rows))
    return [*parts, "Examples:\n", format_block(command.examples)]


def _describe(action: argparse.Action) -> str:
    text, choices = describe_argument(action), [str(choice) for choice in action.choices or ()]
    if all(choice in text for choice in choices):
        return text
    return f"{text}; one of " + ", ".join(f"`{choice}`" for choice in choices)

"""`skep completion bash`: a script that completes commands and flags in a shell."""

from __future__ import annotations

import argparse
import importlib
import sys

_SCRIPT = """# bash completion for skep
_skep() {{
    local word=${{COMP_WORDS[COMP_CWORD]}} command=${{COMP_WORDS[1]}} words
    if [ "$COMP_CWORD" -eq 1 ]; then
        words="{commands}"
    else
        case $command in
{cases}
        esac
    fi
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
    [ ${{#COMPREPLY[@]}} -gt 0 ] || mapfile -t COMPREPLY < <(compgen -f -- "$word")
}}
complete -F _skep skep
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the argument that selects the shell."""
    parser.add_argument("shell", choices=["bash"], help="the shell to print the script for")


def run(parsed: argparse.Namespace) -> int:
    """Print the script."""
    del parsed
    sys.stdout.write(render_script())
    return 0


def render_script() -> str:
    """Return the script, generated from the commands' flags."""
    commands = importlib.import_module("agent.cli.main").COMMANDS
    cases = []
    for name, (module, _) in commands.items():
        parser = argparse.ArgumentParser(prog=name)
        importlib.import_module(module).add_arguments(parser)
        cases.append(f'            {name}) words="{" ".join(_list_completions(parser))}" ;;')
    return _SCRIPT.format(commands=" ".join(commands), cases="\n".join(cases))


def _list_completions(parser: argparse.ArgumentParser) -> list[str]:
    """Return the long flags and subcommands of a parser, recursively."""
    words: list[str] = []
    for action in parser._actions:  # noqa: SLF001 argparse has no other way to list them
        if action.help == argparse.SUPPRESS:
            continue
        words += [option for option in action.option_strings if option.startswith("--")]
        if isinstance(action, argparse._SubParsersAction):  # noqa: SLF001
            for name, subparser in action.choices.items():
                words += [name, *_list_completions(subparser)]
        elif not action.option_strings and action.choices:
            words += map(str, action.choices)
    return list(dict.fromkeys(words))

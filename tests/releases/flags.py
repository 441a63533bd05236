"""Print the long flags of this checkout's commands, for tests/data/releases/VERSION-flags.txt."""

import sys

from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES, load_command


def main() -> None:
    """Print one line for each command."""
    for entry in (entry for entry in ENTRIES.values() if entry.target):
        actions = CommandParser(entry, load_command(entry))._actions
        flags = (flag for action in actions for flag in action.option_strings)
        long_flags = " ".join(flag for flag in flags if flag.startswith("--"))
        sys.stdout.write(f"{entry.name}: {long_flags}\n")


if __name__ == "__main__":
    main()

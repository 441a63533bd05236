"""Select the rows of `ps` that belong to a container."""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from skep.api.errors import Internal, InvalidArgument

DEFAULT_TITLES = ("UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD")


class ProcessTable(Struct, frozen=True):
    """The output of `docker top`: column titles, and one row per process."""

    titles: list[str]
    rows: list[list[str]]


def check_ps_arguments(arguments: list[str]) -> None:
    """Reject arguments that rename the PID column, which identifies the rows.

    Errors:  InvalidArgument.
    Source:  Docker's check of `ps_args` (`pid=` renames a column).
    """
    for argument in arguments:
        for column in argument.replace(" ", ",").split(","):
            name, equals, title = column.partition("=")
            if equals and name.lower().lstrip("-o") == "pid" and title != "PID":
                raise InvalidArgument(f'specifying "{argument}" is not allowed')


def select_processes(listing: str, pids: Collection[int]) -> ProcessTable:
    """Return the rows whose PID is among `pids`; spaces in the last column are kept.

    Rows without a PID (`ps` shows threads as "-") belong to the process above them.
    Errors:  Internal if the listing has no PID column.
    """
    # Only a newline ends a row: arguments may contain other characters that `splitlines` splits at.
    header, *lines = listing.split("\n")
    titles = header.split()
    if "PID" not in titles:
        raise Internal("Couldn't find PID field in ps output")
    column = titles.index("PID")
    rows: list[list[str]] = []
    is_selected = False
    for line in lines:
        cells = line.split(None, len(titles) - 1)
        if len(cells) <= column:
            continue
        if cells[column] != "-":
            if not cells[column].isdecimal():
                raise Internal(f"Unexpected pid '{cells[column]}'")
            is_selected = int(cells[column]) in pids
        if is_selected:
            rows.append(cells)
    return ProcessTable(titles, rows)

"""The shell script that runs a load command, and judges where the command has written.

It compares listings from before and after the command, because a new volume is not empty: it has
the image's files, and mount points. It runs in the task, so it works on nodes of any release.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from shlex import quote
from typing import Final

from skep.api.labels.table.backups import BACKUP_DUMP, BACKUP_LOAD
from skep.api.recipes.inventory import PERMITS_DIFFERENCES

IMAGE_WRITES: Final = "the command has written to a volume of the image, at"
"""The start of a line that the script may print."""

# An image may have only a shell. Without `stat`, a file that becomes newer than the dump has
# changed. A listing ends once it is longer than `$2`, since a load may write millions of files.
_FUNCTIONS: Final = r"""
walk() {
    for file in "$1"/* "$1"/.[!.]* "$1"/..?*; do
        [ -e "$file" ] || [ -L "$file" ] || continue
        printf '%s\n' "$file"
        [ "$((room -= ${#file}))" -ge 0 ] || exit 0
        if [ -d "$file" ] && [ ! -L "$file" ]; then
            is_staged "$file" || walk "$file"
        elif ! stat -c '%z %y %s' "$file" 2>/dev/null && [ "$file" -nt "$skep_dump" ]; then
            echo newer
        fi
    done
}
list() (room=${2:-1000000000}; walk "$1")
has_changed() { [ "$(list "$1" "${#2}")" != "$2" ]; }
find_image_volumes() {
    while read -r _ _ _ root point _; do
        case $root in */skep-staging-*) ;; */_data)
            point=$(printf %b "$point")
            case $point in "$1"/*) printf '%s\n' "$point" ;; esac
        esac
    done </proc/self/mountinfo
}
list_image_volumes() { find_image_volumes "$1" | while read -r point; do list "$point"; done; }
say() { printf '%s\n' "$*" >&2; }
fail() { say "$@"; exit 1; }
"""


def build_load_script(
    command: str,
    dump_path: str,
    staged: Mapping[str, str],
    other_paths: Sequence[str],
    *,
    permits_writes_below: bool = False,
    permits_differences: bool = False,
) -> str:
    """Return a script that passes its arguments on to the command.

    staged:       by the path of each volume to fill, a path that shows it without mounts below it.
    other_paths:  where the service has data that the load does not replace.
    permits_writes_below:  only name the writes to a volume below one to fill, and do not fail.
    permits_differences:   only name a recipe's differences from its dump's inventory.
    """
    refuse = "say" if permits_writes_below else "fail"
    before, after = [f"skep_dump={quote(dump_path)}"], []
    before.append(f"export {PERMITS_DIFFERENCES}={'true' if permits_differences else ''}")
    pattern = "|".join(map(quote, staged))
    before.append(f"is_staged() {{ case $1 in {pattern}) true ;; *) false ;; esac; }}")
    for n, target in enumerate(map(quote, staged)):
        before.append(f"skep_image{n}=$(list_image_volumes {target})")
        after.append(
            f'[ "$(list_image_volumes {target})" = "$skep_image{n}" ] || {refuse} '
            f'"{IMAGE_WRITES}" $(find_image_volumes {target})'
            + quote(
                ", which it cannot fill: mount the dump's volume at that path, and restore again"
            )
        )
    for n, path in enumerate(other_paths):
        action = refuse if any(is_below(path, target) for target in staged) else "say"
        before.append(f"skep_other{n}=$(list {quote(path)})")
        message = quote(describe_lost_writes(path))
        after.append(f'! has_changed {quote(path)} "$skep_other{n}" || {action} {message}')
    for n, (target, path) in enumerate(staged.items()):
        before.append(f"skep_staged{n}=$(list {quote(path)})")
        message = quote(f"the command has written nothing to the volume at {target}")
        after.append(f'has_changed {quote(path)} "$skep_staged{n}" || fail {message}')
    load = f'/bin/sh -c {quote(command)} load "$@" <"$skep_dump" || exit'
    return "\n".join([_FUNCTIONS, *before, load, *after])


def describe_lost_writes(path: str) -> str:
    """Return the line that the script prints if the command has written to one of `other_paths`."""
    return (
        f"the load has written to {path}, but these files are discarded: if they are needed, a "
        f"volume there needs the same labels {BACKUP_DUMP} and {BACKUP_LOAD}"
    )


def is_below(path: str, folder: str) -> bool:
    """Return whether a clean path is inside a folder."""
    return path.startswith(f"{folder}/")

"""`Recipe`, and the recipes of this folder."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from importlib.resources import files
from typing import Any, Final, Literal

from msgspec import Struct, convert

from skep.api.labels.table.databases import DatabaseKind

TRY_AGAIN: Final = 75
"""The exit code of `set_passwords` on a standby, or while the server starts or is too busy."""
WARNING_PREFIX: Final = "skep: warning: "
"""Marks a line of a dump's or load's standard error as a warning of the operation."""
INIT_SCRIPTS: Final = "/docker-entrypoint-initdb.d"


class Recipe(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The scripts for one kind of database. A file inherits the keys of the file that it `extends`.

    Scripts are for a POSIX shell, and run after `setup`. They get `$data`, `$port`, and the
    function `value NAME`, which prints a variable or the file in `NAME_FILE`. Dumps and loads also
    get the functions of inventory.py, by which they record and compare an inventory.

    servers:         the programs with which a command may begin.
    path, port:      the official image's defaults.
    path_options, port_options, path_variable:  the settings that change them.
    log_variable:    names a second folder with the database's files.
    own_files:       the names in the data's folder that a dump stands for.
    has_portable_files:  every processor architecture reads its files correctly.
    stops_for:       matches the arguments and variables with which the dump cannot work.
    needs_login:     as `stops_for`, unless the service has `login_variable`.
    passwords:       the variables whose values the server must accept.
    other_passwords: the variables with passwords that no login checks, such as hashes.
    changed_by:      how the server gets a new password.
    no_login_for:    matches the arguments with which `set_passwords` may not reach the server.
    start:           precedes the image's entrypoint, and may change its arguments.
    set_passwords:   exits with 0 once the server accepts the passwords. It may only log in.
    check_settings:  prints `setting NAME` for each declared setting that is not in effect, and
                     exits with TRY_AGAIN if the server is yet to apply it. `$options` has a line
                     `NAME=VALUE` for each option of the command.
    comment:         begins a line that the dump's readers ignore, such as `#`.
    backup_setup:    follows `setup` in all dumps and loads.
    inventory:       the body of `list_inventory`, which prints a server's inventory.
    plain_dump:      replaces `dump` for a load that reads only the makers' format.
    load:            gets the server's options as arguments, and sees no init scripts.
    copy_dump:       a dump for another stack, without passwords.
    copy_load:       loads another stack's dump after the init scripts, and keeps their accounts.

    version_variable:  the image's variable with its version.
    version_length:    how many numbers of a version name the format of the files.
    version_tag:       matches the well-known images' names, up to the version in their tags.
    upgrade_advice:    what the makers prescribe for a new major version.
    private_server:    runs the server on its files, without a port. With it, a deploy upgrades.
    await_server:      waits until the server accepts a dump.
    timeline:          prints the newest timeline of stopped files, and `primary` or `standby`.
    """

    title: str
    servers: tuple[str, ...] = ()
    path: str = ""
    port: int = 0
    path_options: tuple[str, ...] = ()
    port_options: tuple[str, ...] = ()
    path_variable: str = ""
    log_variable: str = ""
    own_files: tuple[str, ...] = ()
    has_portable_files: bool = False
    stops_for: str = ""
    needs_login: str = ""
    login_variable: str = ""
    passwords: tuple[str, ...] = ()
    other_passwords: tuple[str, ...] = ()
    changed_by: Literal["recipe", "user", "restart"] = "user"
    no_login_for: str = ""
    setup: str = ""
    health: str = ""
    start: str = ""
    set_passwords: str = ""
    comment: str = "--"
    backup_setup: str = ""
    inventory: str = ""
    check_settings: str = ""
    dump: str
    plain_dump: str = ""
    load: str
    copy_dump: str = ""
    copy_load: str = ""
    flush: str
    query: str
    version_variable: str = ""
    version_length: int = 1
    version_tag: str = ""
    upgrade_advice: str = ""
    private_server: str = ""
    await_server: str = ""
    timeline: str = ""

    @property
    def stores_passwords(self) -> bool:
        """Whether the data, and so its dump, has accounts."""
        return bool(self.passwords) and self.changed_by != "restart"


def _read(name: str) -> dict[str, Any]:
    keys = tomllib.loads(files(__package__).joinpath(f"{name}.toml").read_text())
    return _read(base) | keys if (base := keys.pop("extends", "")) else keys


# Read at the import, since an upgrade replaces the files under a running daemon.
RECIPES: Final[Mapping[DatabaseKind, Recipe]] = {
    kind: convert(_read(kind), Recipe) for kind in DatabaseKind if kind is not DatabaseKind.NONE
}

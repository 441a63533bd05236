"""Auto-unlock settings, read from `auto-unlock` in daemon.json or from a manager flag.

The settings appear on a command line, so they hold paths to credential files, never credentials.
"""

from __future__ import annotations

from collections.abc import Iterable
from urllib.parse import urlsplit

from msgspec import Struct


class _Settings(Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    pass


class VaultLoginSettings(_Settings, frozen=True, kw_only=True):
    """A Vault login at `path`. The request body holds `fields` and the contents of `files`."""

    path: str
    fields: dict[str, str] = {}
    files: dict[str, str] = {}


class TransitSettings(_Settings, frozen=True, kw_only=True):
    """A key in Vault's transit engine, and the token file or login used to authenticate."""

    address: str
    key: str
    mount: str = "transit"
    namespace: str = ""
    ca_file: str = ""
    token_file: str = ""
    login: VaultLoginSettings | None = None

    def __post_init__(self) -> None:
        address = urlsplit(self.address)
        if address.scheme not in ("http", "https") or not address.hostname or "@" in address.netloc:
            raise ValueError("address must be like https://vault.example.com:8200")
        if not self.key or not self.mount:
            raise ValueError("key and mount must not be empty")
        if bool(self.token_file) == (self.login is not None):
            raise ValueError("give either token-file or login")
        login_files = self.login.files.values() if self.login else ()
        _check_absolute([*filter(None, (self.ca_file, self.token_file)), *login_files])


class UnlockCommands(_Settings, frozen=True, kw_only=True):
    """The commands that encrypt and decrypt the unlock key, from stdin to stdout."""

    encrypt: list[str]
    decrypt: list[str]

    def __post_init__(self) -> None:
        for command in (self.encrypt, self.decrypt):
            if not command or not command[0] or any("\0" in word for word in command):
                raise ValueError("encrypt and decrypt must each be a program and its arguments")


class AutoUnlockSettings(_Settings, frozen=True, kw_only=True):
    """Selects how a manager encrypts its unlock key on disk: with Vault or external commands."""

    vault: TransitSettings | None = None
    command: UnlockCommands | None = None

    def __post_init__(self) -> None:
        if (self.vault is None) == (self.command is None):
            raise ValueError("give either vault or command")


def _check_absolute(paths: Iterable[str]) -> None:
    for path in paths:
        if not path.startswith("/") or "\0" in path:
            raise ValueError("the paths of files must be absolute")

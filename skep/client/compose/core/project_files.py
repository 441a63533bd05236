"""Decide which files of a project can be sent to the nodes, and which of them are secrets.

Each task gets a read-only copy of a config, so files that containers modify cannot be configs.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

MAX_FILE_BYTES: Final = 500 * 1024 - 1  # the maximum size of a secret
MAX_DIRECTORY_FILES: Final = 64
# A deploy is committed as one transaction, which must hold both the files and the specs.
MAX_STACK_FILES: Final = 200
MAX_STACK_BYTES: Final = 768 * 1024

_STATE_NAME: Final = re.compile(r".*\.(db|sqlite3?|log|pid|lock|rdb|aof)|acme\.json|sentinel\.conf")
_STATE_FILE_TARGET: Final = re.compile(r".*/data/.*\.(json|csv|txt)|/var/(log|spool)/.*")
_CONFIG_DIR_NAME: Final = re.compile(
    r".*\.d|(.*[-_])?init([-_].*|db)?|conf|configs?|certs?|ssl|tls|secrets|keys|scripts|sql|migrations|templates"
    r"|provisioning|dashboards|html|htdocs|healthchecks?|pipelines?"
)
_CONFIG_TARGET: Final = re.compile(r"/docker-entrypoint.*|(/usr/local)?/etc/.+")
# Directories in which images store mutable state next to their configuration.
_STATE_DIR_TARGET: Final = re.compile(
    r"/config|/data|/var/www/html|/etc/(letsencrypt|pihole|gitlab|wireguard|openvpn)(/.*)?"
)
_SECRET_PATH: Final = re.compile(
    r"(^|/)(\.env[^/]*|id_[a-z0-9]+|\.?htpasswd|\.pgpass|\.netrc|\.npmrc)$"
    r"|\.(env|key|p12|pfx|jks|keystore|keytab)$|secret|passw|credential|token|keyfile"
)


@dataclass(frozen=True, slots=True)
class LocalFile:
    """A regular file on the client's machine."""

    data: bytes = field(repr=False)
    mode: int
    uid: int
    gid: int

    @property
    def is_private(self) -> bool:
        """Whether the file is not world-readable."""
        return not self.mode & 0o004

    @property
    def is_text(self) -> bool:
        """Whether the file looks like text, that is, has no NUL bytes."""
        return b"\0" not in self.data


@dataclass(frozen=True, slots=True)
class LocalTree:
    """The source of a bind mount on the client's machine.

    files:              the files by relative path. If the source is a single file, its path is "".
    subdirectories:     the relative paths of all subdirectories.
    unsendable_reason:  the reason why the source can never be sent to the nodes, or "" if none.
    """

    is_directory: bool
    files: Mapping[str, LocalFile] = field(default_factory=dict)
    subdirectories: tuple[str, ...] = ()
    unsendable_reason: str = ""

    @property
    def is_empty(self) -> bool:
        """Whether the source is a directory that contains no files."""
        return self.is_directory and not self.files and not self.unsendable_reason


def is_secret(path: str, file: LocalFile) -> bool:
    """Return whether a file may hold a credential. `path` is relative to the project."""
    return file.is_private or looks_like_secret(path, file.data)


def looks_like_secret(path: str, data: bytes) -> bool:
    """Return whether a file's name or content, unlike its mode, suggests a credential."""
    return b"PRIVATE KEY" in data or bool(_SECRET_PATH.search(path.lower()))


def looks_like_config(path: str, target: str, tree: LocalTree) -> bool:
    """Return whether a bind source mounted without `ro` or `rw` clearly holds configuration."""
    if not tree.is_directory:
        file = tree.files[""]
        is_config = bool(file.data) and (file.is_text or is_secret(path, file))
        is_state = _is_state_file(path) or _STATE_FILE_TARGET.fullmatch(target)
        return target.startswith("/docker-entrypoint") or (is_config and not is_state)
    if target.startswith("/docker-entrypoint"):
        return True
    if _STATE_DIR_TARGET.fullmatch(target) or path == "." or any(map(_is_state_file, tree.files)):
        return False
    return bool(_CONFIG_TARGET.fullmatch(target)) or any(
        _CONFIG_DIR_NAME.fullmatch(posixpath.basename(name).lower()) for name in (path, target)
    )


def _is_state_file(path: str) -> bool:
    return bool(_STATE_NAME.fullmatch(posixpath.basename(path).lower()))

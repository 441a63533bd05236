"""Recognize a database by its service's declaration, or else by its image, mounts and command.

Backups and the rules on writers share this definition.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from skep.api.labels.table.databases import DATABASE, DATABASE_PATH, DatabaseKind
from skep.api.labels.table.services import BUILT_DATABASE
from skep.api.mount_targets import clean_target, is_system_path
from skep.api.types.cluster.runs import ONE_OFF_LABEL

_IMAGE: Final = re.compile(
    r"(?:^|/)(?:postgres(?:ql)?|postgis|pgvector|timescaledb(?:-ha)?|mysql(?:-server)?|mariadb|"
    r"percona(?:-server)?|mongo(?:db)?|clickhouse-server|cassandra|couchdb|influxdb|neo4j|etcd|"
    r"elasticsearch|opensearch|cockroach|redis|valkey)(?:[:@][^/]*)?$"
)
_DATA_PATH: Final = re.compile(r"/(?:var/lib/(?:postgresql|mysql)|data/db)(?:/|$)")
# Several servers may rightly share their settings, sockets, logs, dumps and archives.
_AUXILIARY_PATH: Final = re.compile(
    r"^/(?:(?:usr/local/)?etc|(?:var/)?(?:run|tmp|log)|docker-entrypoint-initdb\.d)(?:/|$)|"
    r"[/_.-](?:archive|backup|cert|conf|config|dump|script|snapshot|ssl|tls)s?(?:/|$)|"
    r"\.(?:cnf|crt|key|pem|sh|sql|ya?ml)$"
)
_SERVER_COMMAND: Final = re.compile(
    r"(?:^|\bexec )(?:\S*entrypoint\S* )?(?:\S*/)?"
    r"(?:postgres|mysqld|mariadbd|mongod|redis-server|valkey-server)(?:\s|$)"
)
_MAX_COMMAND_LENGTH: Final = 1000
_NO_LABELS: Final[Mapping[str, str]] = {}


def get_program_image(image: str, service_labels: Mapping[str, str]) -> str:
    """Return the image that identifies a service's program: for a built database, its base."""
    return BUILT_DATABASE.read(service_labels) or image


def declares_database(labels: Mapping[str, str]) -> bool:
    """Return whether a service's labels select a recipe."""
    return DATABASE.read(labels) is not DatabaseKind.NONE


def find_declared_server(labels: Mapping[str, str]) -> bool | None:
    """Return whether a service or task is declared to be a database server; None if undeclared."""
    kind = DATABASE.find(labels)
    if kind in (DatabaseKind.NONE, DatabaseKind.SQLITE):
        return False
    # A one-off task has the labels of its service, but a command of its own.
    return None if kind is None or ONE_OFF_LABEL in labels else True


def is_database(image: str, target: str, labels: Mapping[str, str] = _NO_LABELS) -> bool:
    """Return whether a service with these labels keeps a database's files at a mount path."""
    kind = DATABASE.find(labels)
    if kind is DatabaseKind.NONE:
        return False
    if kind and (path := DATABASE_PATH.read(labels)):
        return is_within(path, target) or is_within(target, path)
    if kind is DatabaseKind.SQLITE:  # many applications keep it beside their settings
        return not is_system_path(target)
    is_likely = kind or _IMAGE.search(get_program_image(image, labels)) or _DATA_PATH.match(target)
    return bool(is_likely) and not _AUXILIARY_PATH.search(target)


def is_database_server(
    image: str, command: Sequence[str], labels: Mapping[str, str] = _NO_LABELS
) -> bool:
    """Return whether a command starts a database server, as opposed to a client or a shell.

    command:  the entrypoint and its arguments; empty for the image's default.
    """
    if (is_server := find_declared_server(labels)) is not None:
        return is_server
    text = " ".join(command)[:_MAX_COMMAND_LENGTH]
    if text and not text.startswith("-"):
        return bool(_SERVER_COMMAND.search(text))
    return declares_database(labels) or bool(_IMAGE.search(get_program_image(image, labels)))


def is_within(path: str, folder: str) -> bool:
    """Return whether a path in a container is a folder, or lies inside it. No folder has ""."""
    return bool(path) and f"{clean_target(path)}/".startswith(f"{clean_target(folder)}/")

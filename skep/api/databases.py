"""Recognize a database by its image, its mount path and its command.

Backups and the rules on writers share this definition.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from skep.api.labels.table.services import BUILT_DATABASE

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


def get_program_image(image: str, service_labels: Mapping[str, str]) -> str:
    """Return the image that identifies a service's program: for a built database, its base."""
    return BUILT_DATABASE.read(service_labels) or image


def is_database(image: str, target: str) -> bool:
    """Return whether a container of this image keeps a database's files at a mount path."""
    is_likely = _IMAGE.search(image) or _DATA_PATH.match(target)
    return bool(is_likely) and not _AUXILIARY_PATH.search(target)


def is_database_server(image: str, command: Sequence[str]) -> bool:
    """Return whether a command starts a database server, as opposed to a client or a shell.

    command:  the entrypoint and its arguments; empty for the image's default.
    """
    text = " ".join(command)[:_MAX_COMMAND_LENGTH]
    is_default = not text or text.startswith("-")
    return bool(_IMAGE.search(image) if is_default else _SERVER_COMMAND.search(text))

"""The recognition of databases and their servers."""

import pytest

from skep.api.databases import is_database, is_database_server
from skep.api.types.cluster.runs import ONE_OFF_LABEL


@pytest.mark.parametrize(
    ("image", "target", "expected"),
    [
        ("postgres:17@sha256:1", "/pgdata", True),
        ("redis", "/data", True),
        ("acme/db", "/var/lib/mysql", True),
        ("acme/web", "/data", False),
        ("postgres", "/var/run/postgresql", False),
        ("postgres", "/var/lib/postgresql/wal_archive", False),
        ("postgres", "/backups", False),
        ("mysql", "/docker-entrypoint-initdb.d", False),
        ("mongo", "/data/configdb", True),
    ],
)
def test_database_is_known_by_its_image_or_path(image, target, expected):
    assert is_database(image, target) == expected


@pytest.mark.parametrize(
    ("image", "command", "expected"),
    [
        ("postgres", "", True),
        ("mysql", "--max-connections=9", True),
        ("acme/db", "docker-entrypoint.sh postgres -c fsync=on", True),
        ("acme/db", "sh -c prepare; exec /usr/sbin/mariadbd", True),
        ("acme/backup", "", False),
        ("postgres", "docker-entrypoint.sh psql -U postgres", False),
    ],
)
def test_server_is_told_from_a_client(image, command, expected):
    assert is_database_server(image, command.split()) == expected


@pytest.mark.parametrize(
    ("image", "target", "labels", "expected"),
    [
        ("own", "/srv", {"skep.database": "postgres"}, (True, True)),
        ("own", "/srv", {"skep.database": "postgres", ONE_OFF_LABEL: ""}, (True, False)),
        ("postgres", "/var/lib/postgresql", {"skep.database": "none"}, (False, False)),
        ("own", "/config", {"skep.database": "sqlite"}, (True, False)),
        ("own", "/d", {"skep.database": "sqlite", "skep.database.path": "/db/a"}, (False, False)),
    ],
)
def test_declaration_replaces_the_guess(image, target, labels, expected):
    is_server = is_database_server(image, ["start"], labels)

    assert (is_database(image, target, labels), is_server) == expected

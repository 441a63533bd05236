"""The major version of an image."""

import pytest

from skep.api.labels.table.databases import DatabaseKind
from skep.api.recipes.recipe import RECIPES
from skep.api.recipes.versions import MajorVersion, find_version
from skep.api.types.distribution.image_settings import ImageSettings


@pytest.mark.parametrize(
    ("kind", "reference", "variable", "expected"),
    [
        ("postgres", "postgres:17.5-alpine@sha256:12", "", "17"),
        ("postgres", "mirror.example:5000/postgis/postgis:16-3.5", "", "16"),
        ("postgres", "pgvector/pgvector:0.8.0-pg17", "", "17"),
        ("postgres", "pgvector/pgvector:pg18-trixie", "", "18"),
        ("postgres", "timescale/timescaledb:2.17.2-pg16", "", "16"),
        ("postgres", "postgres:latest", "", "None"),
        ("postgres", "postgres:20260101", "", "None"),
        ("postgres", "mirror.example:5000/postgres", "", "None"),
        ("postgres", "shop/db:42", "", "None"),
        ("postgres", "postgres:15", "PG_MAJOR=16", "16"),
        ("postgres", "postgres:15", "PG_MAJOR=-", "15"),
        ("mysql", "mysql:latest", "MYSQL_VERSION=8.4.3-1.el9", "8.4"),
        ("mariadb", "mariadb:lts", "MARIADB_VERSION=1:11.4.2+maria~ubu2404", "11.4"),
        ("mongodb", "mongo:8", "", "8"),
        ("redis", "redis:7.4.1", "", "7"),
        ("sqlite", "app:2", "", "None"),
    ],
)
def test_variable_of_the_image_beats_its_tag(kind, reference, variable, expected):
    image = ImageSettings(Env=(variable,)) if variable else None

    assert str(find_version(RECIPES[DatabaseKind(kind)], reference, image)) == expected


def test_built_image_has_the_version_of_its_base():
    outline = ImageSettings(IsPartial=True, Base="docker.io/library/postgres:18")

    assert str(find_version(RECIPES[DatabaseKind.POSTGRES], "shop-db:latest", outline)) == "18"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [((8,), (8, 4), False), ((8, 0), (8, 4), True), ((10, 11), (9,), True), ((17,), (17,), False)],
)
def test_short_tag_equals_each_version_that_it_begins(first, second, expected):
    assert MajorVersion(first).differs_from(MajorVersion(second)) is expected

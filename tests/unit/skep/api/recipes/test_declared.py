"""The recipes' scripts work in the official images' shells, which the stand-in images lack."""

import shutil
import sqlite3
import subprocess
from contextlib import closing

import pytest

from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import RECIPES
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.tasks import TaskSpec
from tests.unit.skep.api.recipes.databases import declare


@pytest.mark.parametrize("shell", ["sh", "bash --posix"])
@pytest.mark.parametrize("kind", RECIPES)
def test_scripts_are_valid(kind, shell):
    database, recipe = declare(kind), RECIPES[kind]
    parts = (recipe.health, recipe.start, recipe.set_passwords, recipe.flush, recipe.query)
    script = "\n".join([database.build_dump(), database.build_load(), *parts])

    assert subprocess.run([*shell.split(), "-nc", script], check=False).returncode == 0


@pytest.mark.parametrize(
    ("kind", "fields", "reason"),
    [
        ("mysql", {"Env": ["MYSQL_RANDOM_ROOT_PASSWORD=1"]}, "it has MYSQL_RANDOM_ROOT_PASSWORD"),
        ("mongodb", {"Args": ["--replSet", "a"]}, "it has --replSet"),
        ("redis", {"Args": ["--requirepass s3cret"]}, "it has --requirepass without REDISCLI_AUTH"),
        ("redis", {"Args": ["/etc/redis.conf"], "Env": ["REDISCLI_AUTH_FILE=/a"]}, ""),
    ],
)
def test_setting_that_defeats_the_dump_is_named_without_its_value(kind, fields, reason):
    assert declare(kind, **fields).explain_no_dump() == reason


@pytest.mark.parametrize("is_archive", [True, False])
def test_sqlite_loads_its_archive_with_uploads_and_a_plain_database(tmp_path, is_archive):
    folder, dump = tmp_path / "my data", tmp_path / "dump"
    database, upload = declare("sqlite", folder), folder / "uploads/db"
    upload.parent.mkdir(parents=True)
    upload.touch()
    with closing(sqlite3.connect(folder / "db")) as writer:
        writer.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 1")
        writer.execute("INSERT INTO t VALUES ('not committed')")
        archive = subprocess.check_output(["sh", "-c", database.build_dump()])
    assert sorted(path.name for path in folder.iterdir()) == ["db", "uploads"]
    dump.write_bytes(archive if is_archive else (folder / "db").read_bytes())
    shutil.rmtree(folder)
    folder.mkdir()

    with dump.open() as stdin:
        subprocess.run(["sh", "-c", database.build_load()], stdin=stdin, check=True)

    with closing(sqlite3.connect(folder / "db")) as reader:
        assert reader.execute("SELECT * FROM t, pragma_journal_mode").fetchall() == [(1, "wal")]
    assert upload.exists() == is_archive


def fit(kind, **image):
    mount = Mount(Type="volume", Source="rows", Target="/data")
    template = TaskSpec(ContainerSpec=ContainerSpec(Mounts=[mount]))
    return find_database(template, {"skep.database": kind}, ImageSettings(**image))


@pytest.mark.parametrize(
    ("image", "reason"),
    [
        ({"Cmd": ("redis-server", "/etc/redis.conf")}, ""),
        ({"Cmd": ("redis-server", "--cluster-enabled", "yes")}, "it has --cluster-enabled"),
        ({"Cmd": ("--requirepass", "a")}, "it has --requirepass without REDISCLI_AUTH"),
        ({"Cmd": ("--dir", "/rows")}, "it mounts no volume at /rows"),
        (
            {"Entrypoint": ("/wrapper.sh",)},
            "its command or entrypoint is more than the server with options",
        ),
    ],
)
def test_settings_of_the_image_decide_whether_a_dump_works(image, reason):
    assert fit("redis", **image).explain_no_dump() == reason


def test_image_changes_the_path_but_neither_the_load_nor_the_passwords():
    plain, derived = fit("mysql"), fit("mysql", Entrypoint=("/own",), Cmd=("--datadir=/data",))

    assert derived.path == "/data"
    assert (derived.build_load(), derived.sets_passwords) == (plain.build_load(), True)

"""The recipes' logins and MongoDB's flush, against real servers without a node."""

import os
import socket
import subprocess
from contextlib import contextmanager

import pytest

from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.integration.application import mongo_root
from tests.support.programs import require_program
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(400)

PASSWORD = 'it\'s \\ "$(id)" ä'


def run_script(kind, part, programs, **variables):
    template = TaskSpec(ContainerSpec=ContainerSpec(Mounts=[Mount(Type="volume", Target="/data")]))
    database = find_database(template, {"skep.database": kind})
    script = database.build_script(getattr(database.recipe, part))
    variables["PATH"] = ":".join([*(str(program.parent) for program in programs), os.defpath])
    return subprocess.run(["sh", "-c", script], env=variables, check=False).returncode


@contextmanager
def serve(port, *command):
    def is_listening():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command) as server:
        try:
            wait_until(is_listening, "the server", 120)
            yield
        finally:
            server.kill()


def test_redis_accepts_only_its_password(tmp_path):
    server = require_program("redis-server", "redis")

    def log_in(password):
        return run_script("redis", "set_passwords", [server], REDISCLI_AUTH=password)

    assert log_in(PASSWORD) == TRY_AGAIN
    with serve(6379, server, "--dir", tmp_path, "--requirepass", PASSWORD):
        assert (log_in(PASSWORD), log_in("other")) == (0, 1)


def as_root(password):
    return {"MONGO_INITDB_ROOT_USERNAME": "boss", "MONGO_INITDB_ROOT_PASSWORD": password}


@pytest.mark.soak
@pytest.mark.parametrize("options", [[], ["--auth"]])
def test_mongodb_accepts_only_its_password(tmp_path, options):
    server = require_program("mongod", "mongodb")

    def log_in(password):
        return run_script("mongodb", "set_passwords", [server], **as_root(password))

    with serve(27017, server, "--dbpath", tmp_path, *options):
        mongo_root.main("boss", PASSWORD)
        assert (log_in(PASSWORD), log_in("other")) == (0, 1)


@pytest.mark.soak
@pytest.mark.parametrize("has_login", [True, False])
def test_mongodb_flush_writes_a_checkpoint_and_no_file_of_the_shell(tmp_path, has_login):
    server, shell = require_program("mongod", "mongodb"), require_program("mongosh")
    options = ["--dbpath", tmp_path, "--syncdelay=3600", "--auth" if has_login else "--noauth"]
    checkpoint = tmp_path / "WiredTiger.turtle"

    def flush(variables):  # the official image has its home in the volume
        return run_script("mongodb", "flush", [shell], HOME=str(tmp_path), **variables)

    with serve(27017, server, *options):
        mongo_root.main("boss", PASSWORD)
        assert flush(as_root("other")) == 1
        before = checkpoint.read_bytes()

        assert flush(as_root(PASSWORD) if has_login else {}) == 0

        assert checkpoint.read_bytes() != before
    assert [*tmp_path.glob(".*")] == []

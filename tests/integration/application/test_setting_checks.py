"""The recipes' checks of settings, against real servers without a node."""

import os
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from skep.api.recipes.declared import find_database
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.support.programs import require_program
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

_USER = 65534 if os.getuid() == 0 else None


class Server:
    """A declared database in a folder of its own, which listens only on a socket there."""

    def __init__(self, kind, program, folder):
        self.kind, self.folder, self.data = kind, folder, folder / "data"
        self.arguments = []
        self.variables = {"PATH": f"{program.parent}:{os.defpath}", "HOME": str(folder)}

    def run(self, *command):
        options = {"env": self.variables, "user": _USER, "cwd": "/"}
        return subprocess.run(command, **options, capture_output=True, text=True, check=False)

    def must(self, *command):
        result = self.run(*command)
        assert result.returncode == 0, result.stderr

    def check(self):
        mount = Mount(Type="volume", Source="rows", Target=str(self.data))
        container = ContainerSpec(Args=self.arguments, Mounts=[mount])
        labels = {"skep.database": self.kind, "skep.database.path": str(self.data)}
        script = find_database(TaskSpec(ContainerSpec=container), labels).build_settings_check()
        result = self.run("sh", "-c", script)
        return result.returncode, sorted(result.stdout.split()[1::2])

    @contextmanager
    def serve(self):
        with subprocess.Popen(self.arguments, env=self.variables, user=_USER, cwd="/") as process:
            try:
                wait_until(lambda: self.check()[0] != TRY_AGAIN, "the server", 200)
                yield
            finally:
                process.terminate()


@pytest.fixture
def folder():
    with tempfile.TemporaryDirectory() as path:
        if _USER:
            shutil.chown(path, _USER)
        yield Path(path)


def test_postgres_names_only_declared_settings_that_are_overridden_or_await_a_restart(folder):
    server = Server("postgres", require_program("postgres", "postgresql17"), folder)
    server.variables["PGDATA"] = str(server.data)
    server.must("initdb", "-U", "postgres", "--no-sync")
    own = folder / "own.conf"
    base = f"listen_addresses = ''\nunix_socket_directories = '{folder}'\n"
    own.write_text(base + "work_mem = 8MB\nDateStyle = iso\njit = on\ntemp_buffers = 9MB\n")
    server.arguments = ["postgres", "-c", f"config_file={own}", "--temp-buffers=10MB"]

    def alter(*settings):
        flags = [f"-cALTER SYSTEM SET {setting}" for setting in settings]
        server.must("psql", "-h", folder, "-Upostgres", *flags, "-cSELECT pg_reload_conf()")

    assert server.check() == (TRY_AGAIN, [])
    with server.serve():
        alter("jit = on", "temp_buffers = '11MB'", "shared_buffers = '20MB'")
        assert server.check() == (0, [])

        own.write_text(own.read_text() + "max_connections = 30\n")
        alter("work_mem = '9MB'", "datestyle = german")
        names = ["datestyle", "max_connections", "work_mem"]
        wait_until(lambda: server.check() == (0, names), "the reload")


@pytest.mark.soak
def test_mysql_names_only_options_with_another_persisted_value(folder):
    server = Server("mysql", require_program("mysqld", "mysql"), folder)
    server.variables["MYSQL_UNIX_PORT"] = socket = str(folder / "socket")
    server.must("mysqld", "--initialize-insecure", f"--datadir={server.data}")
    server.arguments = [
        *("mysqld", f"--datadir={server.data}", f"--socket={socket}", "--skip-networking"),
        *("--mysqlx=0", "--max-connections=50", "--max_allowed_packet=32M"),
        *("--slow-query-log=1", "--long-query-time=2"),
    ]
    same = "max_allowed_packet = 33554432, PERSIST slow_query_log = ON, PERSIST long_query_time = 2"

    with server.serve():
        server.must("mysql", "-uroot", "-e", f"SET PERSIST {same}, PERSIST wait_timeout = 99")
        assert server.check() == (0, [])
        server.must("mysql", "-uroot", "-e", "SET PERSIST max_connections = 70")
        assert server.check() == (0, ["max_connections"])
    with server.serve():
        assert server.check() == (0, ["max_connections"])

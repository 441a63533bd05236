"""Run a recipe's scripts in containers of the stand-in images, without a cluster."""

from __future__ import annotations

import secrets
import shlex
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from skep.api.recipes.declared import find_database
from skep.api.recipes.inventory import COMPARED, DIFFERENCE
from skep.api.recipes.recipe import RECIPES
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.integration.application.images import save_database
from tests.integration.databases.official import make_image
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.images import docker_archive
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

_KINDS = {"mongo": "mongodb", "app": "sqlite"}
_ROOT = "env MYSQL_PWD=of-root {} -u root -Ne"
_CLIENTS = {
    "mysql": _ROOT.format("mysql"),
    "mariadb": _ROOT.format("mariadb"),
    "mongodb": "mongosh --quiet mongodb://root:of-root@127.0.0.1/shop?authSource=admin --eval",
    "redis": "sh -ec",
    "sqlite": "sqlite3 -cmd '.timeout 30000' /data/app.db",
}
_VARIABLES = (
    "MYSQL_ROOT_PASSWORD=of-root",
    "MONGO_INITDB_ROOT_USERNAME=root",
    "MONGO_INITDB_ROOT_PASSWORD=of-root",
)


@dataclass(frozen=True)
class Server:
    """A database's container and volume, which have one name. Dumps pass through `folder`."""

    node: Node
    folder: Path
    tag: str
    arguments: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    flags: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    name: str = field(default_factory=lambda: secrets.token_hex(4))

    @property
    def kind(self):
        name = self.tag.partition(":")[0]
        return _KINDS.get(name, name)

    @property
    def database(self):
        mount = Mount(Type="volume", Source=self.name, Target=self._path)
        container = ContainerSpec(Args=[*self.arguments], Mounts=[mount])
        labels = {"skep.database": self.kind} | self.labels
        labels |= {"skep.database.path": "/data/app.db"} if self.kind == "sqlite" else {}
        return find_database(TaskSpec(ContainerSpec=container), labels)

    def clone(self, **changes):
        """Return a server with these settings and an empty volume."""
        return replace(self, name=secrets.token_hex(4), **changes)

    def start(self):
        """Start the server as a task does, and wait until it is healthy."""
        database, command = self.database, (self.tag, *self.arguments)
        if start := database.recipe.start:
            script = database.build_script(start, 'exec "$@"')
            server = ("docker-entrypoint.sh", f"{self.kind}d", *self.arguments)
            command = ("--entrypoint=sh", self.tag, "-c", script, "sh", *server)
        self._run("-d", f"--name={self.name}", *command)

        def is_healthy():
            assert self.node.inspect(self.name)["State"]["Running"], self._read_log()
            return self.run_script(database.recipe.health or "test -s $data").returncode == 0

        wait_until(is_healthy, f"the start of {self.tag}", 180)
        return self

    def stop(self):
        self.node.docker("stop", "-t=60", self.name, timeout_s=120)
        self.node.docker("rm", self.name)

    def ask(self, statement, timeout_s=120):
        command = ("exec", self.name, *shlex.split(_CLIENTS[self.kind]), statement)
        return self.node.docker(*command, timeout_s=timeout_s).stdout.strip()

    def run_script(self, script):
        script = self.database.build_script(script)
        return self.node.docker("exec", self.name, "sh", "-c", script, check=False)

    def dump(self, is_copy=False, warning=""):
        script = self.database.build_copy_dump() if is_copy else self.database.build_dump()
        command = ("sh", "-c", f'sh -c "$0" >/dumps/{self.name}', script)
        errors = self.node.docker("exec", self.name, *command, timeout_s=200).stderr
        assert warning in errors if warning else "skep: warning" not in errors, errors
        return (self.folder / self.name).read_bytes()

    def load(self, dump, is_copy=False):
        """Return the load's exit code, and its lines for the managers; all lines if it has none."""
        script = self.database.build_copy_load() if is_copy else self.database.build_load()
        (self.folder / self.name).write_bytes(dump)
        command = ("-c", f'sh -c "$0" load "$@" </dumps/{self.name}', script, *self.arguments)
        result = self._run("--rm", "--entrypoint=sh", self.tag, *command, check=False)
        lines = [line for line in result.stderr.splitlines() if line.startswith("skep: ")]
        return result.returncode, "\n".join(lines) or result.stdout + result.stderr

    def restore(self, dump, is_copy=False):
        """Load a dump, which must match its inventory, and start the server."""
        code, output = self.load(dump, is_copy)
        assert (code, output.startswith(COMPARED)) == (0, True), output
        return self.start()

    def list_differences(self, dump, is_copy=False):
        """Load a dump, which must fail."""
        code, output = self.load(dump, is_copy)
        assert code == 1, output
        return {line.removeprefix(DIFFERENCE) for line in output.splitlines()}

    @property
    def _path(self):
        return RECIPES[self.kind].path or "/data"

    def _read_log(self):
        log = self.node.docker("logs", self.name)
        return log.stdout + log.stderr

    def _run(self, *words, check=True):
        if self.node.docker("image", "inspect", self.tag, check=False).returncode:
            is_app = self.kind == "sqlite"
            archive = save_database("sqlite") if is_app else docker_archive([make_image(self.tag)])
            self.node.docker("load", stdin=archive, timeout_s=200)
        flags = [f"--env={variable}" for variable in (*_VARIABLES, *self.variables)]
        flags += ["-v", f"{self.name}:{self._path}", "-v", f"{self.folder}:/dumps", *self.flags]
        return self.node.docker("run", *flags, *words, check=check, timeout_s=300)


def split_inventory(dump):
    """Return a dump without its inventory, and the inventory's lines."""
    rest, last = dump.removesuffix(b"\n").rsplit(b"\n", 1)
    size = int(last.removeprefix(b"-- skep: inventory of ").removesuffix(b" bytes"))
    return rest[:-size], rest[1 - size :].splitlines()


def damage(server, statement, is_copy=False):
    """Return a dump that lacks what a statement removes, while its inventory still has that."""
    _, before = split_inventory(server.dump(is_copy))
    server.ask(statement)
    body, after = split_inventory(server.dump(is_copy))
    lines = [line for line in before if not line.startswith(b"-- +")]
    lines += [line for line in after if line.startswith(b"-- +")]
    inventory = b"".join(line + b"\n" for line in lines)
    return b"%b\n%b-- skep: inventory of %d bytes\n" % (body, inventory, len(inventory))


@pytest.fixture(scope="module")
def daemon():
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def serve(daemon, tmp_path):
    """Return a function that starts a server, given its tag and arguments."""

    def start(tag, *arguments, **fields):
        return Server(daemon, tmp_path, tag, arguments, **fields).start()

    yield start
    daemon.remove_containers()
    daemon.remove_volumes()

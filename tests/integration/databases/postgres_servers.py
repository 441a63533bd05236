"""PostgreSQL in plain containers, in which the recipe's dump and load run as in tasks."""

import itertools
from dataclasses import dataclass, field
from pathlib import Path

from skep.api.recipes.declared import find_database
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.integration.databases.official import make_image
from tests.integration.node.images import docker_archive
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

_NUMBERS = itertools.count()


def load_images(node, *majors):
    node.docker("load", stdin=docker_archive([make_image(f"postgres:{n}") for n in majors]))


@dataclass
class Server:
    """A volume, and a container of the same name. It has `folder` at /dumps."""

    node: Node
    folder: Path
    major: int = 17
    name: str = field(default_factory=lambda: f"db{next(_NUMBERS)}")

    @property
    def path(self):
        return "/var/lib/postgresql" + ("/data" if self.major < 18 else "")

    @property
    def database(self):
        container = ContainerSpec(Mounts=[Mount(Type="volume", Target=self.path)])
        return find_database(TaskSpec(ContainerSpec=container), {"skep.database": "postgres"})

    def start(self):
        self._run("-d", f"--name={self.name}", f"postgres:{self.major}")
        return self.wait()

    def wait(self):
        ask = ("exec", self.name, "pg_isready", "-h", "127.0.0.1")
        wait_until(lambda: self.node.docker(*ask, check=False).returncode == 0, "the server", 120)
        return self

    def shell(self, script, **options):
        return self.node.docker("exec", "-i", self.name, "sh", "-ec", script, **options)

    def sql(self, statements):
        psql = "psql -U postgres -XAtq -v ON_ERROR_STOP=1"
        return self.shell(psql, stdin=statements.encode(), timeout_s=600).stdout.strip()

    def dump(self, script=None):
        """Write /dumps/dump, and return the standard error."""
        script = script or self.database.build_dump()
        return self.shell(f"exec >/dumps/dump\n{script}", timeout_s=600).stderr

    def load(self, script=None, *flags):
        """Fill the volume from /dumps/dump, and return the result."""
        script = f"exec </dumps/dump\n{script or self.database.build_load()}"
        arguments = (*flags, "--rm", "--entrypoint=sh", f"postgres:{self.major}", "-c", script)
        return self._run(*arguments, check=False, timeout_s=600)

    def _run(self, *arguments, **options):
        mounts = (f"--volume={self.name}:{self.path}", f"--volume={self.folder}:/dumps")
        return self.node.docker(
            "run", "-e=POSTGRES_PASSWORD=secret", *mounts, *arguments, **options
        )

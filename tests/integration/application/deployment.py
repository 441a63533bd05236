"""The shop of from-compose.md on three machines, and the checks that its data is whole."""

import os
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.integration.application.customer import Customer, describe_photo
from tests.integration.application.images import push_databases, push_shop
from tests.integration.application.machines import Machine, run_machines
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import running_tasks
from tests.manual.pages import example
from tests.support.waiting import TIMEOUT_SCALE, wait_until

SERVICES = ("web", "worker", "db", "redis")


class Deployment:
    """The project's folder on a laptop, and the cluster that it is deployed to."""

    def __init__(self, laptop, machines, registry):
        self.laptop, self.machines, self.registry = laptop, machines, registry
        self.managers = [machine for machine in machines if machine.info()["ControlAvailable"]]
        self.manager = machines[0]
        self.customer = Customer(machine.address for machine in machines)
        self.netns = machines[0].network.add_server_address()[1][1].removeprefix("--net=")
        self.other_volumes = set()
        self._first_copies = set()

    def run(self, commands, exit_code=0):
        """Run shell commands in the project's folder; return their output and errors."""
        environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "DOCKER_HOST": self.manager.url,
            "DOCKER_CONFIG": str(self.laptop / "docker"),
        }
        result = subprocess.run(
            ["nsenter", f"--net={self.netns}", "bash", "-e", "-o", "pipefail", "-c", commands],
            cwd=self.laptop,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=300 * TIMEOUT_SCALE,
            check=False,
        )
        assert result.returncode == exit_code, f"{commands}\n{result.stdout}"
        return result.stdout

    def push(self, version):
        push_shop(self.registry.local, version)

    def query(self, sql):
        """Return the rows of a query, a line each."""
        return self.run(
            f'docker exec shop_db.1 psql -U postgres -XAtq shop -c "{sql}"'
        ).splitlines()

    def list_migrations(self):
        """Return the version of each migration that has run, in order."""
        return self.query("select version from migrations order by id")

    def list_task_ids(self):
        return {
            name: [t["ID"] for t in running_tasks(self.manager, f"shop_{name}")]
            for name in SERVICES
        }

    def find_machine(self, service):
        [task] = running_tasks(self.manager, f"shop_{service}")
        hostname = self.manager.get(f"/nodes/{task['NodeID']}")["Description"]["Hostname"]
        return next(machine for machine in self.machines if machine.hostname == hostname)

    def wait_until_served(self, version):
        """Wait until every service runs, and this version takes an order at every address."""
        wait_until(lambda: all(self.list_task_ids().values()), "all services to run", 120)
        orders, addresses = self.customer.acknowledged, len(self.customer.addresses)
        first = max(orders.copy(), default=0) + 1

        def is_served():
            last = max(orders.copy(), default=0)
            numbers = range(last - addresses + 1, last + 1)
            return numbers[0] >= first and all(orders.get(n) == version for n in numbers)

        wait_until(is_served, f"version {version} to take orders", 120)

    def check_data(self):
        """Check the customer's orders: none is lost, and none has failed without an excuse."""
        self.check_orders(self.customer.acknowledged.copy())
        assert self.customer.failures == []

    def forget_copies(self):
        """Accept the volumes' nodes anew, after a move."""
        self._first_copies = set()

    def check_orders(self, numbers):
        """Check that these orders are whole, and that no volume has a second copy."""
        copies = {
            (machine.hostname, volume["Name"])
            for machine in self.machines
            for volume in machine.get("/volumes")["Volumes"]
            if volume["Name"] not in self.other_volumes
        }
        self._first_copies = self._first_copies or copies
        assert copies == self._first_copies
        assert len(copies) == 3, copies

        photos = {f"{n}|{describe_photo(n)}" for n in numbers}
        wait_until(
            lambda: photos <= set(self.query("select number, shipped from orders")),
            "all orders to ship",
            120,
        )
        uploads = self.run("docker exec shop_web.1 sh -c 'cd /uploads && grep -H . *'")
        assert photos <= set(uploads.replace(":", "|").splitlines())


@contextmanager
def prepare_deployment(machine_class=Machine, sites=()):
    """Yield the project, its images in a registry, and a cluster that does not run it yet."""
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_machines(Path(folder), machine_class, sites) as machines,
        run_lan_registry(machines) as registry,
    ):
        laptop = Path(folder)
        push_databases(registry.local)
        (laptop / "compose.yaml").write_text(
            example("from-compose.md", "compose.yaml", registry.names)
        )
        (laptop / "users.sql").write_text(example("change-a-password.md", "users.sql"))
        yield Deployment(laptop, machines, registry)

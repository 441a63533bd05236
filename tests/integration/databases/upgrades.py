"""A PostgreSQL 17 under writes on three machines, and its upgrade to version 18."""

import itertools
import re
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from skep.api.errors import SkepError
from tests.integration.application.deployment import Deployment
from tests.integration.application.machines import run_machines
from tests.integration.databases.official import make_image
from tests.integration.failover.images import add_patroni, make_etcd
from tests.integration.failover.ledger import DiskMachine
from tests.integration.node.images import docker_archive
from tests.manual.pages import example
from tests.support.waiting import wait_until

VERSIONS = {
    17: {"image": "postgres:17", "volumes": ["rows:/var/lib/postgresql/data"]},
    18: yaml.safe_load(example("upgrade-a-database.md", "new"))["services"]["db"],
}
STEPS = ("rehearsal", "stop", "dump", "load", "install", "start")
TIMEOUT_S = 300
_WRITER = """
while :; do
    key=$$(cat /proc/sys/kernel/random/uuid)
    psql -Xqc "INSERT INTO entries VALUES ('$$key')" 2>>/acks/errors && echo $$key >>/acks/journal
    sleep 0.2
done
"""
_numbers = itertools.count(1)


@contextmanager
def run_cluster(*, has_patroni, machine_class=DiskMachine):
    """Yield a `Deployment` whose first node has both versions."""
    images = [make_image(f"postgres:{version}") for version in VERSIONS]
    images = [*map(add_patroni, images), make_etcd()] if has_patroni else images
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_machines(Path(folder), machine_class) as machines,
    ):
        machines[0].docker("load", stdin=docker_archive(images), timeout_s=TIMEOUT_S)
        yield Deployment(Path(folder), machines, None)


class Database:
    """A stack with the service `db`, and a writer on each node. `db` is that service's section."""

    def __init__(self, cluster, acks, *, has_failover):
        self.cluster, self.run, self._acks = cluster, cluster.run, acks
        self.name = f"shop{next(_numbers)}"
        self.db = {
            "environment": {"POSTGRES_PASSWORD": "secret"},
            "x-skep": {"database": "postgres"} | ({"failover": True} if has_failover else {}),
        }
        self.writer = {
            "image": "postgres:17",
            "entrypoint": ["sh", "-c", _WRITER],
            "environment": {
                "PGHOST": "db",
                "PGUSER": "postgres",
                "PGPASSWORD": "secret",
                "PGCONNECT_TIMEOUT": "2",
            },
            "volumes": [f"{acks}:/acks"],
            "stop_signal": "SIGKILL",
            "deploy": {"mode": "global"},
            "x-skep": {"database": "none"},
        }

    def write_file(self, version, *, has_writer=True):
        db = self.db | VERSIONS[version]
        services = {"db": db} | ({"writer": self.writer} if has_writer else {})
        compose = {"name": self.name, "services": services, "volumes": {"rows": None}}
        (self.cluster.laptop / "compose.yaml").write_text(yaml.safe_dump(compose))

    def install(self):
        self.write_file(17, has_writer=False)
        self.run("skep deploy")
        self.query("CREATE TABLE entries (key text PRIMARY KEY)")
        self.write_file(17)
        self.run("skep deploy")
        self.wait_for_writes()

    def upgrade(self, flags="", exit_code=0, version=18):
        """Plan the new version, and deploy it with the flag that the plan names."""
        self.write_file(version)
        accept = " ".join(set(re.findall(r"--accept \S+", self.run("skep plan || true"))))
        return self.run(f"skep deploy {accept} {flags}", exit_code)

    def go_back(self):
        """Return to version 17 and its data, as the guide says."""
        copies = self.run("skep volume prune --dry-run")
        [copy] = set(re.findall(rf"{self.name}_rows\.replaced-\w+", copies))
        restore = example("upgrade-a-database.md", "back").replace("shop_", f"{self.name}_")
        self.run(f"copy={copy}\n{restore}")
        self.upgrade(version=17)

    def query(self, statement):
        return self.run(f'skep exec db psql -U postgres -XAtqc "{statement}"').splitlines()

    def check_way_back(self):
        """Check that the old data returns, without the writes since the upgrade."""
        self.query("INSERT INTO entries VALUES ('later')")
        self.go_back()
        self.wait_for_writes()
        keys = self.query("TABLE entries")
        assert (self.list_acks()[0] in keys, "later" in keys) == (True, False)

    def list_acks(self):
        return (self._acks / "journal").read_text().split()

    def wait_for_writes(self):
        count = len(self.list_acks())
        wait_until(lambda: len(self.list_acks()) > count + 5, "acknowledged writes", TIMEOUT_S)

    def check_rows(self):
        """Check that writes work, that none is lost, and that no client has seen an empty server.

        Returns the server's major version.
        """
        self.wait_for_writes()
        # Clients reach a starting task, and `skep exec` does not.
        wait_until(
            lambda: "ok" in self.run("skep exec db echo ok || true").split(), "db", TIMEOUT_S
        )
        acks = self.list_acks()
        assert len(set(acks) - set(self.query("TABLE entries"))) == 0
        assert "does not exist" not in (self._acks / "errors").read_text()
        return int(self.query("SHOW server_version_num")[0]) // 10_000

    def find_operation(self):
        """Return the status of the upgrade; None until it has begun, or without a leader."""
        with suppress(SkepError):
            operations = self.cluster.manager.get("/cluster/volume-operations")
            own = (
                o for o in operations if any(v.startswith(f"{self.name}_") for v in o["Volumes"])
            )
            return next(own, None)
        return None

    def wait_for_step(self, step):
        """Wait until the upgrade has come to a step, and return the machine with its data."""
        found = {}

        def has_arrived():
            found.update(self.find_operation() or {})
            return bool(found) and _get_step(found) >= STEPS.index(step)

        wait_until(has_arrived, f"the step {step}", TIMEOUT_S)
        assert found["Phase"] not in ("completed", "failed"), found
        return next(m for m in self.cluster.machines if m.hostname == found["TargetNode"])

    def wait_for_end(self):
        """Wait for the end of the deploy, and return its state."""
        found = {}

        def has_ended():
            with suppress(SkepError):
                found.update(self.cluster.manager.get(f"/stacks/{self.name}")["Revision"])
            return found.get("EndedAt")

        wait_until(has_ended, "the end of the deploy", 2 * TIMEOUT_S)
        return found["State"]


def _get_step(operation):
    """Return the index in STEPS of an operation's step; -1 before the rehearsal's load."""
    message = operation["Message"]
    if operation["Phase"] == "preparing":
        return 0 if "loading" in message or "rehearsal" in message else -1
    if operation["Phase"] == "finishing":
        words = {"dumping": 2, "loading": 3, "stopping the old": 4}
        return next((index for word, index in words.items() if word in message), 1)
    return 1 if operation["Phase"] == "stopping" else 5


@contextmanager
def run_database(cluster, *, has_failover, **settings):
    """Yield a new `Database` with these settings, once it takes writes; remove it afterwards."""
    with tempfile.TemporaryDirectory(prefix="acks-") as folder:
        Path(folder, "journal").touch()
        database = Database(cluster, Path(folder), has_failover=has_failover)
        database.db |= settings
        database.install()
        yield database
        database.run(f"skep stack rm {database.name}")


def kill_at(database, step, fault):
    """Cause a fault at a step of the upgrade, and check that one version has all rows."""
    database.upgrade("--detach")
    machine = database.wait_for_step(step)
    if fault == "leader":
        [leader] = (m for m in database.cluster.machines if _is_leader(m))
        leader.kill_manager()
    else:
        machine.power_off()
        machine.power_on()
    state = database.wait_for_end()
    # After the switch, a lost node fails the deploy, but the new server may have taken writes.
    is_late = step in ("install", "start")
    expected = {("deployed", 18), ("rolled_back", 17), ("rolled_back", 18 if is_late else 17)}
    assert (state, database.check_rows()) in expected
    return state


def _is_leader(machine):
    return machine.get(f"/nodes/{machine.info()['NodeID']}")["ManagerStatus"].get("Leader")

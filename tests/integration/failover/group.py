"""The stack of examples/failover on three machines."""

import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from skep.api.errors import SkepError
from tests.integration.application.deployment import Deployment
from tests.integration.application.machines import Machine, run_machines
from tests.integration.cluster.cpu_weight import weigh_containers
from tests.integration.cluster.lan import run
from tests.integration.failover.images import save_member_bases
from tests.manual.pages import ROOT
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples/failover/compose.yaml"
SERVICE = "ledger_db"
PASSWORD = "ledger-password"
SLOTS = (1, 2, 3)
TIMEOUT_S = 300


class PostgresGroup:
    """Reaches each member through its own node, so that it also works without managers.

    `stack` is the example's content, which a test may change before `deploy`.
    """

    def __init__(self, laptop, machines):
        self.laptop, self.machines = laptop, machines
        self.run = Deployment(laptop, machines, None).run
        self.stack = yaml.safe_load(EXAMPLE.read_text())
        self.service = self.stack["services"]["db"]
        build = self.service["build"]
        build["context"] = str((EXAMPLE.parent / build["context"]).resolve())
        self.homes = {}
        (laptop / "db-password.txt").write_text(PASSWORD)

    def deploy(self, flags="", exit_code=0):
        (self.laptop / "compose.yaml").write_text(yaml.safe_dump(self.stack))
        output = self.run(
            f"skep stack deploy --resolve-image never -c compose.yaml {flags}", exit_code
        )
        for machine in self.machines:
            self.homes |= {slot: machine for slot in SLOTS if _find_container(machine, slot)}
        return output

    def find_container(self, slot):
        """Return the id of a member's running container; "" if it has none."""
        return _find_container(self.homes[slot], slot)

    def find_volume(self, slot, *, is_state=False):
        """Return the folder of a member's volume on its machine."""
        name = f"db-state-{slot}" if is_state else f"pgdata-{slot}".removesuffix("-1")
        return self.homes[slot].root / f"data/volumes/ledger_{name}/_data"

    def exec(self, slot, *command, check=True):
        return (
            self.homes[slot].docker("exec", self.find_container(slot), *command, check=check).stdout
        )

    def query(self, slot, *statements, check=True):
        """Return the rows of the statements, a line each."""
        flags = (f"--command={statement}" for statement in statements)
        user = self.service["environment"].get("POSTGRES_USER", "postgres")
        return self.exec(
            slot, "psql", "-XAtq", "-vON_ERROR_STOP=1", "-U", user, *flags, check=check
        ).splitlines()

    def read_roles(self, slot=1):
        """Return the roles by slot, as one member sees them."""
        words = self.exec(slot, "skep-member", "status", check=False).split()
        return dict(zip(SLOTS, words[1::2], strict=False))

    def probe_role(self, slot):
        """Return "primary", "synced" or "". Unlike `read_roles`, this is cheap enough to poll."""
        with suppress(SkepError):
            if container := self.find_container(slot):
                pid = self.homes[slot].get(f"/containers/{container}/json")["State"]["Pid"]
                wget = ("nsenter", f"--net=/proc/{pid}/ns/net", "busybox", "wget", "-qO-", "-Yoff")
                for role in ("synced", "primary"):
                    if run(*wget, f"http://127.0.0.1:8009/{role}", check=False) == "true":
                        return role
        return ""

    def wait_until_whole(self):
        """Wait for a primary and two synced standbys; return their slots, the primary's first."""
        roles = {}

        def is_whole():
            roles.update({slot: self.probe_role(slot) for slot in SLOTS})
            return sorted(roles.values()) == ["primary", "synced", "synced"]

        wait_until(is_whole, "a primary and two synced standbys", TIMEOUT_S)
        return sorted(roles, key=roles.get)

    def read_log(self, slot):
        result = self.homes[slot].docker("logs", self.find_container(slot), check=False)
        return result.stdout + result.stderr

    def format_logs(self):
        """Return each member's repairs and the end of its log, for the report of a failure."""
        parts = []
        for machine in self.machines:
            with suppress(AssertionError, subprocess.TimeoutExpired):
                flags = ("--last=2", f"--filter=name={SERVICE}", "--format={{.Names}}")
                for name in machine.docker("ps", *flags, timeout_s=10).stdout.split():
                    lines = machine.docker("logs", name).stderr.splitlines()
                    earlier = [line for line in lines[:-150] if line.startswith("skep-member:")]
                    parts += [f"--- {name}", *earlier, *lines[-150:]]
        return "\n".join(parts)


def _find_container(machine, slot):
    for container in machine.get("/containers/json"):
        if container["Names"][0].startswith(f"/{SERVICE}.{slot}."):
            return container["Id"]
    return ""


@contextmanager
def prepare_group(machine_class=Machine, archive=None):
    """Yield the group before its first deploy. The first node has the images in `archive`."""
    archive = archive or save_member_bases()
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as folder,
        run_machines(Path(folder), machine_class) as machines,
    ):
        # Otherwise all members share one process's CPU time, and starve beside other tests.
        weigh_containers(machines, 3)  # etcd, Patroni and PostgreSQL
        machines[0].docker("load", stdin=archive, timeout_s=TIMEOUT_S)
        group = PostgresGroup(Path(folder), machines)
        try:
            yield group
        except Exception as error:
            error.add_note(group.format_logs())
            raise

"""Three managers, and what they need outside: a mirror of Docker Hub, a CA and an S3 server."""

import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

from agent.startup.systemd import STOP_MARKER
from tests.apps.images import push_images
from tests.apps.site import Site
from tests.integration.application.machines import Machine, run_machines
from tests.integration.cluster.hosts import start_all
from tests.integration.cluster.lan import run
from tests.integration.cluster.lan_registry import reload_daemon, run_lan_registry
from tests.integration.cluster.pebble import Pebble, pebble_at, use_pebble
from tests.integration.databases.official import make_image
from tests.integration.failover.images import add_patroni, make_etcd
from tests.integration.node.images import docker_archive
from tests.support.s3_server import run_s3

_DATABASE_PORTS = (3306, 5432, 6379, 27017)
_SHUTDOWN_TIMEOUT_S = 90  # as in packaging/skep.service


@dataclass
class Cluster:
    """`netns` is the namespace of the LAN's switch, in which the operator and the user are."""

    machines: list[Machine]
    netns: str
    pebble: Pebble
    switched_off: list[Machine] = field(default_factory=list)

    @property
    def running(self):
        return [machine for machine in self.machines if machine not in self.switched_off]

    def get(self, target):
        return self.running[0].get(target)

    def add_site(self, host):
        """Point a name to the cluster."""
        self.pebble.resolve(host, self.machines[0].address)
        addresses = tuple(machine.address for machine in self.machines)
        return Site(
            host, addresses, self.netns, ssl.create_default_context(cafile=self.pebble.root)
        )

    def list_homes(self):
        """Return the machine of each volume that a service uses."""
        machines = {machine.hostname: machine for machine in self.machines}
        claims = (claim for claim in self.get("/cluster/claims") if claim["State"] != "unused")
        return {name: machines[claim["Hostname"]] for claim in claims for name in claim["Volumes"]}

    def has_group(self):
        """Return whether the database runs as a replication group."""
        return any(claim["IsMember"] for claim in self.get("/cluster/claims"))

    def list_containers(self):
        """Return the machine and the details of each running container."""
        return [
            (machine, machine.get(f"/containers/{container['Id']}/json"))
            for machine in self.running
            for container in machine.get("/containers/json")
        ]

    def reset_database_connections(self, clients):
        """End these services' connections to the databases, as a pool does with old ones."""
        ports = " or ".join(f"dport = :{port}" for port in _DATABASE_PORTS)
        for _, container in self.list_containers():
            if container["Config"]["Labels"].get("com.docker.swarm.service.name") in clients:
                enter = ("nsenter", f"--net=/proc/{container['State']['Pid']}/ns/net")
                run(*enter, "ss", "--kill", "--tcp", ports, check=False)

    def damage(self, volumes):
        """Empty each file of these volumes, and kill the containers that have them open."""
        homes = self.list_homes()
        for machine, container in self.list_containers():
            if any(mount.get("Name") in volumes for mount in container["Mounts"]):
                machine.docker("pause", container["Id"])
        for name in volumes:
            folder = homes[name].root / f"data/volumes/{name}/_data"
            run("find", str(folder), "-type", "f", "-exec", "truncate", "--size=0", "{}", "+")
        for machine, container in self.list_containers():
            if container["State"]["Paused"]:
                machine.docker("kill", container["Id"])

    def shut_down(self, machines):
        """Stop the machines at the same time, as systemd does before a reboot."""

        def stop(machine):
            (machine.root / "exec" / STOP_MARKER).touch()
            machine.stop(_SHUTDOWN_TIMEOUT_S)
            self.cut_power(machine)

        with ThreadPoolExecutor() as pool:
            list(pool.map(stop, machines))

    def cut_power(self, machine):
        self.switched_off.append(machine)
        machine.network.unplug(machine.number)
        machine.power_off()

    def boot(self):
        """Switch all machines on, with a fresh network stack."""
        for machine in self.switched_off:
            machine.network.replace_host(machine.number)
            machine.network.plug(machine.number)
        if self.switched_off:
            start_all(self.switched_off)
        self.switched_off.clear()


@contextmanager
def run_cluster(application, laptop):
    """Yield a cluster that can pull the application's images, and does not see `laptop`."""
    with run_machines(laptop) as machines:
        manager = machines[0]
        address, enter = manager.network.add_server_address()
        with (
            run_lan_registry(machines) as registry,
            run_s3(manager.network) as s3,
            pebble_at(address, enter) as pebble,
        ):
            manager.docker("swarm", "update", "--dispatcher-heartbeat=5s")  # the default
            _fill_mirror(registry, machines, application)
            use_pebble(manager, pebble)
            manager.docker("secret", "create", "backups", "-", stdin=s3.build_secret().encode())
            manager.skep("cluster", "label", "skep.backup.repository=backups")
            yield Cluster(machines, enter[1].removeprefix("--net="), pebble)


def _fill_mirror(registry, machines, application):
    def name_repository(name):
        return name if "/" in name else f"library/{name}"

    name = name_repository(application.image)
    push_images(registry.local, application.folder, name, application.versions)
    for reference in application.database_images:
        image, (name, tag) = make_image(reference), reference.split(":")
        if name == "postgres":  # there is no package server, from which a member could install
            image = add_patroni(image)
            machines[0].docker("load", stdin=docker_archive([make_etcd()]))
        name = name_repository(name)
        registry.local.push(name, tag, image.layers, config=image.config, gzip_level=None)
    settings = {"insecure-registries": [registry.host]}
    for machine in machines:
        reload_daemon(machine, settings | {"registry-mirrors": [f"http://{registry.host}"]})

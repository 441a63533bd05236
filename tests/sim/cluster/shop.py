"""The user's application: a stack with a database and a migration, and a service beside it."""

from __future__ import annotations

from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.reservations import CPU, MEMORY, add_reservation, build_reserver

WEB, DATABASE, MIGRATION, EXPORTER = "shop_web", "shop_db", "shop_migrate", "shop_exporter"
CACHE = "cache"
"""A service that `docker service create` has made. It has a volume, but no home."""
DATA = "shop_data"
PORT = 80
SECRET, CONFIG = "api_key", "migrations"
BATCHES = {"batch_a": 2, "batch_b": 2}
"""The replicas of services that compete for nodes. Each node has room for one, and for the shop."""
_BATCH_RESERVATIONS = ({CPU: 2 * 10**9, MEMORY: 5 << 30}, {CPU: 25 * 10**8, MEMORY: 4 << 30})
_RESERVATION = {CPU: 10**8, MEMORY: 200 << 20}
_LABELS = {NAMESPACE_LABEL: "shop"}
_DEADLINE_NS = 120 * 10**9


def _build_service(name: str, mode: dict, container: dict, labels: dict, **fields) -> dict:
    template = {"ContainerSpec": container, "Networks": [{"Target": "shop_default"}]}
    return {
        "Name": name,
        "Mode": mode,
        "Labels": _LABELS | labels,
        "TaskTemplate": template,
    } | fields


def _mount(volume: str) -> list[dict]:
    return [{"Type": "volume", "Source": volume, "Target": "/data"}]


def _build_stack(image: str, replicas: int, migration_s: float) -> dict:
    web = {
        "Image": image,
        "Healthcheck": {"Test": ["CMD", "true"]},
        "Secrets": [{"SecretName": SECRET, "File": {"Name": SECRET, "UID": "0", "GID": "0"}}],
    }
    migration = {
        "Image": f"migrate:{image.partition(':')[2]}",
        "Args": ["sleep", str(migration_s)],
        "Configs": [{"ConfigName": CONFIG, "File": {"Name": CONFIG, "UID": "0", "GID": "0"}}],
    }
    services = [
        _build_service(
            WEB,
            {"Replicated": {"Replicas": replicas}},
            web,
            {"skep.depends_on": f"{MIGRATION}:complete"},
            EndpointSpec={"Ports": [{"TargetPort": PORT, "PublishedPort": PORT}]},
            UpdateConfig={"Parallelism": 1, "Order": "start-first"},
        ),
        _build_service(
            DATABASE,
            {"Replicated": {"Replicas": 1}},
            {"Image": "db:1", "Mounts": _mount(DATA)},
            {"skep.stateful": "true"},
        ),
        _build_service(
            MIGRATION,
            {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}},
            migration,
            {"skep.depends_on": f"{DATABASE}:started"},
        ),
        _build_service(EXPORTER, {"Global": {}}, {"Image": "exporter:1"}, {}),
    ]
    network = {"Name": "shop_default", "Driver": "overlay", "Labels": _LABELS}
    return {
        "Name": "shop",
        "Services": [add_reservation(service, _RESERVATION) for service in services],
        "Networks": [network],
        "ExternalSecrets": [SECRET],
        "ExternalConfigs": [CONFIG],
    }


class Shop:
    """The user's commands, and what the managers have acknowledged. All may raise ApiError.

    batches:        the replicas of the batch services that exist.
    images:         by revision, the web service's image.
    secret_values:  the values that the secret may have. Rotations that overlap have no order, and
                    one without an answer may take effect at any time.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.batches: dict[str, int] = {}
        self.images: dict[int, str] = {}
        self.secret_values = {b"0"}
        self._acknowledged_values = {b"0"}
        self._cluster = cluster
        self._releases = self._rotations = self._skipped_ns = 0

    @property
    def has_missed_deadlines(self) -> bool:
        """Whether days were skipped since the last deploy began, which fails even its rollback."""
        return self._cluster.world.skipped_ns != self._skipped_ns

    async def create_files(self) -> None:
        """Create the stack's external secret and config."""
        await self._cluster.request("POST", "/secrets/create", {"Name": SECRET, "Data": b"0"})
        await self._cluster.request("POST", "/configs/create", {"Name": CONFIG, "Data": b"sql"})

    async def install(self) -> None:
        """Create the files and the cache, and start the first deploy."""
        await self.create_files()
        template = {"ContainerSpec": {"Image": "cache:1", "Mounts": _mount("cache")}}
        spec = {"Name": CACHE, "TaskTemplate": template}
        await self._cluster.request("POST", "/services/create", spec)
        await self.deploy(migration_s=1)

    async def start_batches(self) -> None:
        """Create the services of `BATCHES`. Either memory or CPU keeps their tasks apart."""
        reservation = self._cluster.world.random.choice(_BATCH_RESERVATIONS)
        self.batches = BATCHES
        for name, replicas in BATCHES.items():
            spec = build_reserver(name, replicas, reservation)
            await self._cluster.request("POST", "/services/create", spec)

    async def remove_batches(self) -> None:
        for name in self.batches:
            await self._cluster.request("DELETE", f"/services/{name}")
        self.batches = {}

    async def deploy(
        self,
        repository: str = "web",
        replicas: int = 3,
        migration_s: float = 5,
        *,
        replaces: bool = False,
    ) -> None:
        """Start to deploy a new release."""
        self._releases += 1
        skipped_ns = self._cluster.world.skipped_ns
        image = f"{repository}:{self._releases}"
        body = {"Spec": _build_stack(image, replicas, migration_s), "Deadline": _DEADLINE_NS}
        body["Replace"] = replaces
        response = await self._cluster.request("POST", "/stacks/shop/deploy", body)
        self.images[response["Revision"]] = image
        self._skipped_ns = skipped_ns

    async def roll_back(self) -> None:
        await self._cluster.request("POST", "/stacks/shop/rollback", {"Deadline": _DEADLINE_NS})

    async def rotate_secret(self) -> None:
        self._rotations += 1
        value, earlier_values = b"%d" % self._rotations, set(self._acknowledged_values)
        self.secret_values.add(value)
        await self._cluster.request("POST", f"/secrets/{SECRET}/rotate", {"Data": value})
        self._acknowledged_values.add(value)
        self.secret_values -= earlier_values

    async def read_revision(self, via: Machine | None = None) -> tuple[int, DeployState]:
        """Return the number and the state of the last deploy."""
        revision = (await self._cluster.request("GET", "/stacks/shop", via=via))["Revision"]
        return revision["Number"], DeployState(revision["State"])

"""A swarm whose nodes report their volumes."""

from __future__ import annotations

from urllib.parse import parse_qs

import msgspec
from msgspec.structs import replace

from manager.state.objects.claim import Claim
from manager.state.objects.node import NodeVolume, node_volume_id
from skep.api.access.principal import SYSTEM
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.data.volume_listing import MeasuredVolume
from skep.api.types.nodes import EngineDescription, NodeState
from skep.api.wire_version import VERSION, build_version_plugins
from skep.process.times import DAY_NS, to_api_time
from tests.fakes.scoped_app import ScopedApp
from tests.fakes.small_cluster import NOW_NS
from tests.fakes.tunnels import FakeStream


class Swarm:
    """Three workers with volumes. `asked` has the nodes that have listed theirs."""

    def __init__(self, cluster):
        self.cluster, self.app = cluster, ScopedApp(cluster)
        self.app.state.open_stream = self._open_stream
        self.volumes = {node.id: {} for node in cluster.store.view().nodes}
        self.in_use, self.asked = set(), set()

    async def create(self, table, item):
        await self.cluster.store.update(lambda tx: getattr(tx, table).create(item))

    async def add(self, node_id, name, size=1, *, owner="", is_home=False, age_days=0):
        """Add a volume; one whose name has a dot is a kept copy."""
        copy_of, created = name.rpartition(".")[0], to_api_time(NOW_NS - age_days * DAY_NS)
        volume = ReportedVolume(Name=name, Owner=owner, CopyOf=copy_of, CreatedAt=created)
        self.volumes[node_id][name] = MeasuredVolume(Volume=volume, Size=size)
        fields = {"node_id": node_id, "owner": owner}
        stored = NodeVolume(id=node_volume_id(node_id, name), name=name, copy_of=copy_of, **fields)
        await self.create("node_volumes", stored)
        if is_home:
            await self.create("claims", Claim(id=name, source=name, volumes=[name], **fields))

    async def set_node(self, node_id, state=NodeState.READY, version=VERSION):
        engine = EngineDescription(Plugins=build_version_plugins(version))
        await self.cluster.change_node(
            node_id,
            lambda node: replace(
                node,
                status=replace(node.status, State=state),
                description=replace(node.description, Engine=engine),
            ),
        )

    async def list(self, *fields, query="", user=SYSTEM):
        listing = await self.app.request(user, "GET", f"/cluster/volumes?{query}")
        return [tuple(row[field] for field in fields) for row in listing["Items"]]

    async def prune(self, user=SYSTEM, **request):
        copies = await self.app.request(user, "POST", "/cluster/volumes/prune", request)
        return {copy["Copy"]["Name"]: copy["Outcome"] for copy in copies}

    async def _open_stream(self, node_id, head):
        if head.method == "GET":
            self.asked.add(node_id)
            return FakeStream(200, msgspec.json.encode([*self.volumes[node_id].values()]))
        [name] = parse_qs(head.query.decode())["name"]
        if name in self.in_use:
            return FakeStream(409, b'{"message": "volume is in use"}')
        del self.volumes[node_id][name]
        return FakeStream(200, b"[]")

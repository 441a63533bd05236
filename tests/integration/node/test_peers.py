"""Pulls between real image stores over TLS, with faulty and unauthorized peers."""

import asyncio
import random
from contextlib import AsyncExitStack

import pytest
from msgspec.structs import replace

from agent.images.client import PeerClient
from agent.images.pull import PeerPuller
from agent.images.reporter import list_reported_images
from agent.images.server import ImageServer
from agent.images.shared_pulls import SharedPulls
from agent.images.sources import UnreachablePeers
from agent.peers.client import PeerFailed
from agent.peers.server import IMAGES_SERVICE, PeerServer
from engine.images.access.views import restrict_to_namespace
from engine.images.retention import retain
from manager.images.core.inventory import ImageInventory
from skep.api.errors import NotFound
from skep.api.types.distribution.cluster_images import (
    ImageGrant,
    ImagePeer,
    ImageReport,
    SourceQuery,
    SourceReply,
    get_retention_tag,
    sign_ticket,
)
from skep.pki.certificates import CertificateRole, Identity
from skep.process.clock import SystemClock
from skep.process.tasks import cancel
from skep.registry.core.manifest import Descriptor
from skep.registry.download import BlobFile
from tests.fakes.certificates import FakeCertificates
from tests.integration.node.image_store import ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.volume_moves import Link
from tests.support.authority import Authority
from tests.support.ports import free_port

LAYER_BYTES = 4 << 20
WEB = "docker.io/library/web"


class ListedPeers:
    """A tracker that offers these peers in order, for a local image."""

    def __init__(self):
        self.peers = []

    async def locate(self, query):
        left = [peer for peer in self.peers if peer.NodeID not in query.Skipped]
        return SourceReply(Peer=left[0] if left else None, IsLocal=True)

    async def end_pull(self, grant):
        pass


class PeerNode:
    """An image store with its server and its client."""

    def __init__(self, name, root, authority):
        root.mkdir()
        self.name, self.store, self.tracker = name, ImageStoreHarness(root), ListedPeers()
        certificates = FakeCertificates()
        issued = authority.issue(Identity(name, CertificateRole.WORKER, "cluster"))
        certificates.credentials = issued.credentials(authority.certificate)
        self.pulls = SharedPulls()
        self.server = PeerServer(certificates)
        images = ImageServer(self.server, lambda _: self.store.env, self.pulls)
        self.server.add_service(IMAGES_SERVICE, images.serve)
        self.client = PeerClient(lambda: certificates.credentials, silence_timeout_s=2)
        self.puller = PeerPuller(
            select_images=lambda _: self.store.env,
            tracker=self.tracker,
            client=self.client,
            pulls=self.pulls,
            unreachable=UnreachablePeers(SystemClock()),
        )

    async def load(self, tag="web:1", seed=0):
        layer = make_layer([ImageFile("data", random.Random(seed).randbytes(LAYER_BYTES))])
        await self.store.load(docker_archive([ImageSpec([tag], [layer])]))
        return ImageGrant(Repository=WEB, Digest=self.store.env.store.resolve(tag).id)

    def offer(self, other, grant):
        endpoint = self.server.endpoint
        return ImagePeer(
            NodeID=self.name,
            Name=self.name,
            Host="127.0.0.1",
            Port=endpoint.Port,
            Fingerprint=endpoint.Fingerprint,
            Ticket=sign_ticket(endpoint.TicketKey, other.name, grant),
        )

    def list_names(self, grant):
        return self.store.env.store.references(grant.Digest)


class Peers:
    """Starts nodes of one cluster, and links between them."""

    def __init__(self, root, stack):
        self._root, self._stack, self._authority = root, stack, Authority()

    async def start(self, name, authority=None, port=None):
        node = PeerNode(name, self._root / name, authority or self._authority)
        self._stack.callback(node.store.snapshotter.close)
        self._stack.push_async_callback(node.store.env.registry.close)
        task = asyncio.create_task(node.server.run("127.0.0.1", port or free_port()))
        self._stack.push_async_callback(cancel, task)
        await asyncio.sleep(0)
        return node

    async def link(self, peer, limit=float("inf"), *, should_close=False):
        link = Link(peer.Port, limit, should_close)
        server = await asyncio.start_server(link.accept, "127.0.0.1", 0)
        self._stack.callback(server.close)
        self._stack.push_async_callback(lambda: cancel(*link.tasks))
        return replace(peer, Port=server.sockets[0].getsockname()[1]), link


@pytest.fixture
async def peers(tmp_path):
    async with AsyncExitStack() as stack:
        yield Peers(tmp_path, stack)


def query(grant):
    return SourceQuery(Grant=grant, Platform="linux/amd64")


async def test_local_image_gets_a_retention_tag_and_no_digest_reference(peers):
    holder, node = await peers.start("holder"), await peers.start("node")
    grant = await holder.load()
    node.tracker.peers = [holder.offer(node, grant)]

    await node.puller.pull(grant, None)

    assert node.list_names(grant) == [f"{WEB}:{get_retention_tag(grant.Digest)}"]


async def pull_outside_scope(peers):
    """Give a node an image of the scope `shop` under a shared name."""
    holder, node = await peers.start("holder"), await peers.start("node")
    grant, owners = await holder.load(), holder.store.env.store.owners
    owners.apply(owners.plan_addition(grant.Digest, ["shop"]))
    node.store.env.store.has_policy = lambda: True
    node.tracker.peers = [holder.offer(node, grant)]
    await node.puller.pull(grant, None)
    return node, grant


async def test_private_image_under_a_shared_name_counts_for_its_scope_once_retained(peers):
    node, grant = await pull_outside_scope(peers)
    shop = restrict_to_namespace(node.store.env, "shop")
    await shop.store.tag(f"{WEB}-files:1", node.store.env.store.resolve(grant.Digest))

    await retain(shop, grant.reference)

    inventory, images = ImageInventory(), list_reported_images(shop.store.unfiltered)
    inventory.apply("node", ImageReport(SessionID="s", IsComplete=True, Added=[*images]))
    assert [held.node_id for held in inventory.find(WEB, grant.Digest, ["shop"])] == ["node"]
    assert [*inventory.find(WEB, grant.Digest, ["blog"])] == []


async def test_scope_cannot_retain_a_private_image_that_it_does_not_own(peers):
    node, grant = await pull_outside_scope(peers)

    with pytest.raises(NotFound):
        await retain(restrict_to_namespace(node.store.env, "blog"), grant.reference)


@pytest.mark.parametrize("should_close", [True, False], ids=["dies", "stalls"])
async def test_download_resumes_at_the_next_peer(peers, should_close):
    first, second, node = [await peers.start(name) for name in ("first", "second", "node")]
    grant = await first.load()
    await second.load()
    faulty, _ = await peers.link(
        first.offer(node, grant), LAYER_BYTES * 3 // 4, should_close=should_close
    )
    working, link = await peers.link(second.offer(node, grant))
    node.tracker.peers = [faulty, working]

    await node.puller.pull(grant, None)

    assert node.list_names(grant) != []
    assert 0 < link.sent_bytes < LAYER_BYTES / 2


async def test_node_passes_a_layer_on_before_it_has_all_of_it(peers):
    holder, middle, last = [await peers.start(name) for name in ("holder", "middle", "last")]
    grant = await holder.load()
    slow, upstream = await peers.link(holder.offer(middle, grant), LAYER_BYTES * 3 // 4)
    counted, downstream = await peers.link(middle.offer(last, grant))
    middle.tracker.peers, last.tracker.peers = [slow], [counted]

    async with asyncio.TaskGroup() as group, asyncio.timeout(30):
        group.create_task(middle.puller.pull(grant, None))
        while upstream.sent_bytes < LAYER_BYTES / 2:  # noqa: ASYNC110 - the proxy has no event
            await asyncio.sleep(0.01)
        group.create_task(last.puller.pull(grant, None))
        while downstream.sent_bytes < LAYER_BYTES / 4:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        assert middle.list_names(grant) == []
        upstream.resume.set()

    assert last.list_names(grant) == middle.list_names(grant) != []


async def test_damaged_layer_of_the_only_peer_leaves_nothing_behind(peers):
    holder, node = await peers.start("holder"), await peers.start("node")
    grant = await holder.load()
    path = holder.store.blobs.path(holder.store.env.store.resolve("web:1").layer_digests[0])
    path.write_bytes(bytes(path.stat().st_size))
    node.tracker.peers = [holder.offer(node, grant)]

    with pytest.raises(NotFound, match="holder: it has sent a layer with a wrong digest"):
        await node.puller.pull(grant, None)

    assert not any(node.store.on_disk().values())


async def test_peer_that_sends_another_image_is_skipped(peers):
    liar, holder, node = [await peers.start(name) for name in ("liar", "holder", "node")]
    grant, other = await holder.load(), await liar.load(seed=1)
    documents = await node.client.fetch_documents(liar.offer(node, other), query(other))
    node.tracker.peers = [liar.offer(node, grant), holder.offer(node, grant)]

    with liar.pulls.join(grant, "") as pull:
        pull.documents["linux/amd64"] = documents
        await node.puller.pull(grant, None)

    assert [image.id for image in node.store.env.store.all()] == [grant.Digest]


async def test_peer_that_lists_the_layers_of_another_image_is_skipped(peers):
    liar, holder, node = [await peers.start(name) for name in ("liar", "holder", "node")]
    grant, other = await holder.load(), await liar.load(seed=1)
    true = await node.client.fetch_documents(holder.offer(node, grant), query(grant))
    own_layer = liar.store.env.store.resolve("web:1").layer_digests[0]
    true_layer = holder.store.env.store.resolve("web:1").layer_digests[0]
    forged = replace(true, manifest=true.manifest.replace(true_layer.encode(), own_layer.encode()))
    node.tracker.peers = [liar.offer(node, grant), holder.offer(node, grant)]

    with liar.pulls.join(grant, "") as pull:
        pull.documents["linux/amd64"] = forged
        pull.paths[own_layer] = liar.store.blobs.path(own_layer)
        await node.puller.pull(grant, None)

    assert other != grant
    assert node.store.env.store.resolve(grant.Digest).layer_digests == [true_layer]


async def test_ticket_is_valid_only_for_its_node_image_and_owner(peers):
    holder, node, thief = [await peers.start(name) for name in ("holder", "node", "thief")]
    grant, other = await holder.load(), await holder.load("web:2", seed=1)
    peer = holder.offer(node, grant)

    for client, asked in ((thief, grant), (node, other), (node, replace(grant, Owner="shop"))):
        with pytest.raises(PeerFailed, match="the ticket is invalid"):
            await client.client.fetch_documents(peer, query(asked))


async def test_ticket_gives_no_layer_of_another_image(peers, tmp_path):
    holder, node = await peers.start("holder"), await peers.start("node")
    grant = await holder.load()
    await holder.load("web:2", seed=1)
    digest = holder.store.env.store.resolve("web:2").layer_digests[0]
    blob = Descriptor(mediaType="", digest=digest, size=LAYER_BYTES)

    async with BlobFile.open(tmp_path / "blob", blob.size, lambda _: None) as file:
        with pytest.raises(PeerFailed, match="it does not have this layer"):
            await node.client.append_blob(holder.offer(node, grant), query(grant), blob, file)


async def test_node_of_another_cluster_is_refused(peers):
    holder, stranger = await peers.start("holder"), await peers.start("node", Authority("other"))
    grant = await holder.load()

    with pytest.raises(PeerFailed):
        await stranger.client.fetch_documents(holder.offer(stranger, grant), query(grant))


async def test_server_with_another_certificate_is_not_asked(peers):
    holder, node = await peers.start("holder"), await peers.start("node")
    grant = await holder.load()
    peer = replace(holder.offer(node, grant), Fingerprint=node.server.endpoint.Fingerprint)

    with pytest.raises(PeerFailed, match="another server answers"):
        await node.client.fetch_documents(peer, query(grant))


async def test_server_takes_a_free_port_if_its_own_is_taken(peers):
    node = await peers.start("node")
    holder = await peers.start("holder", port=node.server.endpoint.Port)
    grant = await holder.load()

    documents = await node.client.fetch_documents(holder.offer(node, grant), query(grant))

    assert documents.is_local

"""A node's part in sharing images: its server, its reports and its pulls."""

from __future__ import annotations

from functools import partial

from agent.images.client import PeerClient
from agent.images.keeper import ImageKeeper
from agent.images.pull import PeerPuller
from agent.images.reporter import ImageReporter
from agent.images.server import ImageServer
from agent.images.shared_pulls import SharedPulls
from agent.images.sources import UnreachablePeers
from agent.images.tracker_client import TrackerClient
from agent.link.link import Link
from agent.peers.server import IMAGES_SERVICE, PeerServer
from agent.swarm.ports.certificates import Certificates
from engine.access.tasks import select_task_images
from engine.containers.env import ContainersEnv
from engine.images.env import ImagesEnv
from engine.overlay.state import OverlayState
from skep.api.types.distribution.cluster_images import ImageGrant
from skep.process.clock import Clock
from skep.process.supervisor import Loops
from skep.process.tasks import wait_first


class ImageSharing:
    """Connects the parts. `listen_host` is the address on which the swarm listens."""

    def __init__(
        self,
        containers: ContainersEnv,
        tracker: TrackerClient,
        certificates: Certificates,
        listen_host: str,
        overlays: OverlayState,
        clock: Clock,
    ) -> None:
        self._containers = containers
        self._tracker = tracker
        self._listen_host = listen_host
        self._overlays = overlays
        pulls = SharedPulls()
        self.server = PeerServer(certificates)
        image_server = ImageServer(self.server, self._select_images, pulls)
        self.server.add_service(IMAGES_SERVICE, image_server.serve)
        self.puller = PeerPuller(
            select_images=self._select_images,
            tracker=tracker,
            client=PeerClient(lambda: certificates.credentials),
            pulls=pulls,
            unreachable=UnreachablePeers(clock),
        )
        self._reporter = ImageReporter(containers.images.store, lambda: self.server.endpoint, clock)
        self._keeper = ImageKeeper(containers.images, containers.scopes, self.puller, clock)

    def list_loops(self) -> Loops:
        """Return the loops that serve the peers and keep images. Start them before a session."""
        has_port = self._containers.settings.current.image_peer_port
        return {
            **({"peer server": self._serve} if has_port else {}),
            "kept images": self._keeper.run,
        }

    def list_session_loops(self, link: Link) -> Loops:
        """Return the loops that report the node's images, and let pulls ask the leader."""
        return {
            "image tracker": partial(self._tracker.use_session, link),
            "image reports": partial(self._report, link),
            "image orders": partial(self._keeper.run_session, link),
        }

    async def _serve(self) -> None:
        port = self._containers.settings.current.image_peer_port
        # The addressing comes first, so that it chooses the sockets.
        await wait_first(self._follow_addressing(), self.server.run(self._listen_host, port))

    async def _report(self, link: Link) -> None:
        self._containers.images.store.observer = self._reporter
        try:
            await self._reporter.run(link)
        finally:
            self._containers.images.store.observer = None

    async def _follow_addressing(self) -> None:
        while True:
            self.server.set_addressing(self._overlays.addressing)
            await self._overlays.addressing_changed.wait()

    def _select_images(self, grant: ImageGrant) -> ImagesEnv:
        return select_task_images(self._containers, grant.Owner, grant.Confinement)

"""A node's part in sharing images: its server, its reports and its pulls."""

from __future__ import annotations

import asyncio

from agent.images.client import PeerClient
from agent.images.keeper import ImageKeeper
from agent.images.pull import PeerPuller
from agent.images.reporter import ImageReporter
from agent.images.server import ImageServer
from agent.images.shared_pulls import SharedPulls
from agent.images.sources import UnreachablePeers
from agent.images.tracker_client import TrackerClient
from agent.peers.server import IMAGES_SERVICE, PeerServer
from agent.ports.certificates import Certificates
from agent.ports.dispatcher import DispatcherClient
from engine.access.tasks import select_task_images
from engine.containers.env import ContainersEnv
from engine.images.env import ImagesEnv
from engine.overlay.state import OverlayState
from skep.api.types.cluster_images import ImageGrant
from skep.process.clock import Clock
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
        self._keeper = ImageKeeper(containers.images, self.puller, clock)

    async def run(self) -> None:
        """Serve the peers and keep images until cancelled. Start this before the first session."""
        async with asyncio.TaskGroup() as group:
            if port := self._containers.settings.current.image_peer_port:
                group.create_task(
                    self._follow_addressing()
                )  # first, so that it chooses the sockets
                group.create_task(self.server.run(self._listen_host, port))
            group.create_task(self._keeper.run())

    async def run_session(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Report the node's images, and let pulls ask the leader, until the session ends."""
        store = self._containers.images.store
        store.observer = self._reporter
        try:
            with self._tracker.connect(dispatcher):
                await wait_first(
                    self._reporter.run(dispatcher, session_id),
                    self._keeper.run_session(dispatcher, session_id),
                )
        finally:
            store.observer = None

    async def _follow_addressing(self) -> None:
        while True:
            self.server.set_addressing(self._overlays.addressing)
            await self._overlays.addressing_changed.wait()

    def _select_images(self, grant: ImageGrant) -> ImagesEnv:
        return select_task_images(self._containers, grant.Owner, grant.Confinement)

"""An agent's session with fake managers."""

from __future__ import annotations

from agent.link.core.manager_link import ManagerPeers
from agent.link.messages import SessionMessage, SessionRequest
from agent.link.relay_fallback import RelayFallback
from agent.link.session import ManagerSession, SessionEnv
from skep.api.errors import SkepError
from skep.api.types.nodes import NodeDescription
from skep.pki.channels import Credentials
from skep.process.notifier import Notifier
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeConnector, FakeManager, session_message
from tests.fakes.relays import FakeRelays
from tests.support.waiting import step_until

ONE, TWO = "10.0.0.1:2377", "10.0.0.2:2377"
BOTH = (("m1", ONE), ("m2", TWO))


class SessionHarness:
    """A session with fakes; randomness is 0 by default, so the first peer is tried first."""

    def __init__(self, relays: FakeRelays | None = None) -> None:
        self.managers = {ONE: FakeManager(), TWO: FakeManager()}
        self.connector = FakeConnector(dict(self.managers))
        self.clock = FakeClock()
        self.hostname = "a"
        self.random = 0.0
        self.renewed = Notifier()
        self.credentials = Credentials(b"", b"chain", b"")
        self.received: list[SessionMessage] = []
        self.losses: list[SkepError] = []
        self.heartbeat_delays_s: list[float] = []
        self.relay_fallback = relays and RelayFallback(relays, self.clock)
        self.own_address = ""
        env = SessionEnv(
            connector=self.connector,
            clock=self.clock,
            random=lambda: self.random,
            credentials=lambda: self.credentials,
            credentials_changed=self._until_outdated,
            build_request=self._register,
            on_message=self._on_message,
            on_session_lost=self.losses.append,
            before_heartbeat=self.heartbeat_delays_s.append,
            is_own_manager=lambda address: address == self.own_address,
            relay_fallback=self.relay_fallback,
        )
        self.session = ManagerSession(env, ManagerPeers().with_managers(BOTH))

    def renew(self) -> None:
        self.credentials = Credentials(b"", b"new chain", b"")
        self.renewed.notify()

    async def _until_outdated(self, credentials: Credentials) -> None:
        while credentials == self.credentials:
            await self.renewed.wait()

    async def _register(self, previous: str) -> SessionRequest:
        return SessionRequest(
            description=NodeDescription(Hostname=self.hostname), previous_session_id=previous
        )

    async def _on_message(self, message: SessionMessage) -> None:
        self.received.append(message)

    async def registered(
        self, count: int = 1, at: str = ONE, message: SessionMessage | None = None
    ) -> None:
        """Wait for a registration, and make the manager accept it."""
        await step_until(lambda: len(self.managers[at].registrations) == count, "a registration")
        self.managers[at].messages.put_nowait(
            message or session_message(f"s{count}", managers=BOTH)
        )
        await step_until(lambda: bool(self.received))

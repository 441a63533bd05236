"""The node follows the leader's order, renews its certificate, and survives a damaged file."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import msgspec
from msgspec.structs import replace

from agent.api_port.saved import read_saved_port
from manager.api_port.authorities import create_authorities, sign_server_certificate
from protos import calls
from protos.call import decode_value
from protos.skep.v1.api_port_pb2 import ApiPortSignResponse
from skep.api.errors import Conflict, Unavailable
from skep.api.http.listeners import CannotListen
from skep.api.types.auth.api_port import (
    ApiPortOrder,
    ApiPortReport,
    ApiPortState,
    SignedCertificate,
)
from skep.pki.certificates import verify_csr
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link
from tests.unit.agent.api_port.harness import create_port

TAKEN_PORT = 22
ORDER = ApiPortOrder(port=2376, revision="a", is_manager=True, may_store_key=True)


class Surroundings:
    """A node's listener and its leader."""

    def __init__(self):
        self.clock = FakeClock()
        self.authority = create_authorities(self.clock.now_ns()).managers
        self.revision, self.error = "a", None
        self.identity = self.report = None
        self.requests = 0

    async def serve(self, port, identity, *, has_dashboard):
        if port == TAKEN_PORT:
            raise CannotListen("it is taken")
        self.identity = identity

    async def close(self):
        self.identity = None

    async def sign_server_certificate(self, request):
        self.requests += 1
        if self.error:
            raise self.error
        key, now_ns = verify_csr(request.signing_request), self.clock.now_ns()
        pem = sign_server_certificate(self.authority, key, "n1", ["node1"], now_ns)
        signed = SignedCertificate(certificate=pem, authority="", revision=self.revision)
        return ApiPortSignResponse(certificate=msgspec.msgpack.encode(signed))

    async def report_api_port(self, request):
        self.report = decode_value(request.report, ApiPortReport) if request.report else None

    async def wait_for(self, condition, step_s=1):
        async with asyncio.timeout(30):
            while not condition():
                self.clock.advance(step_s)
                await asyncio.sleep(0)

    async def wait_for_state(self, state):
        await self.wait_for(lambda: self.report and self.report.state is state)


@asynccontextmanager
async def run_port(tmp_path, **options):
    world = Surroundings()
    port = create_port(tmp_path / "api-port.json", world.clock, **options)
    await port.load()
    port.set_order(ORDER)
    handlers = {
        calls.SIGN_API_CERTIFICATE: world.sign_server_certificate,
        calls.REPORT_API_PORT: world.report_api_port,
    }
    link = fake_link(handlers, world.clock)
    tasks = [asyncio.create_task(loop) for loop in (port.run(world), port.run_session(link))]
    try:
        yield port, world
    finally:
        await cancel(*tasks)


async def test_certificate_and_key_are_replaced_before_they_expire(tmp_path):
    async with run_port(tmp_path) as (port, world):
        await world.wait_for(lambda: world.identity, step_s=0)
        first, started_s = world.identity, world.clock.now_s()

        await world.wait_for(lambda: port.identity.key != first.key, step_s=3600)

        assert 15 <= (world.clock.now_s() - started_s) / 86400 < 24
        await world.wait_for(lambda: world.identity.key != first.key, step_s=0)
    assert (tmp_path / "api-port.json").stat().st_mode & 0o777 == 0o600


async def test_certificate_that_has_expired_while_the_node_was_off_is_replaced(tmp_path):
    async with run_port(tmp_path) as (_, world):
        await world.wait_for_state(ApiPortState.SERVING)
        first = world.identity

        world.clock.advance(365 * 86400)

        await world.wait_for(lambda: world.identity.key != first.key, step_s=0)
        assert world.identity.renew_at_s > world.clock.now_ns() / 1e9


async def test_old_certificate_serves_until_the_leader_signs_a_new_one(tmp_path):
    async with run_port(tmp_path) as (port, world):
        await world.wait_for_state(ApiPortState.SERVING)
        world.revision, world.error = "b", Unavailable("no leader")

        port.set_order(replace(ORDER, revision="b"))
        await world.wait_for_state(ApiPortState.PENDING)
        assert world.identity.signed.revision == "a"
        world.error = None

        await world.wait_for_state(ApiPortState.SERVING)
        assert world.identity.signed.revision == "b"


async def test_taken_port_is_not_saved_for_the_next_start(tmp_path):
    async with run_port(tmp_path) as (port, world):
        await world.wait_for_state(ApiPortState.SERVING)

        port.set_order(replace(ORDER, port=TAKEN_PORT))
        await world.wait_for_state(ApiPortState.FAILED)

    assert read_saved_port(tmp_path / "api-port.json").order == ORDER


async def test_refusal_is_reported_as_a_problem(tmp_path):
    async with run_port(tmp_path) as (port, world):
        world.error = Conflict("it has no name")

        await world.wait_for_state(ApiPortState.FAILED)

        assert [p.message for p in port.list_problems()] == ["the API's TLS port: it has no name"]


async def test_node_with_its_own_settings_asks_for_no_certificate(tmp_path):
    async with run_port(tmp_path, has_own_tls=True) as (port, world):
        await world.wait_for_state(ApiPortState.OWN_SETTINGS)

        assert (world.requests, world.identity, port.list_problems()) == (0, None, [])


async def test_damaged_file_is_replaced_and_deleted_when_the_port_closes(tmp_path):
    file = tmp_path / "api-port.json"
    file.write_bytes(b'{"order": \xff')

    async with run_port(tmp_path) as (port, world):
        await world.wait_for_state(ApiPortState.SERVING)
        assert b"PRIVATE KEY" in file.read_bytes()
        port.set_order(None)
        await world.wait_for(lambda: world.report is None)

        assert (world.identity, file.exists()) == (None, False)

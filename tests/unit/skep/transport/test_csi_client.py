"""The CSI client, against grpcio's server and against broken ones."""

import asyncio
import socket

import grpc
import pytest
import pytest_asyncio

from protos.csi.csi_pb2 import DeleteVolumeRequest as Message
from skep.transport.csi_client import CsiClient, CsiError, CsiNotFound, CsiOutcomeUnknown


@pytest.fixture
def client(tmp_path_factory):
    return CsiClient("disks", tmp_path_factory.mktemp("csi") / "s", "Node")


@pytest_asyncio.fixture
async def plugin(client):
    async def echo(data, context):
        if code := getattr(grpc.StatusCode, Message.FromString(data).volume_id, None):
            await context.abort(code, "zu groß")
        return data

    server, methods = grpc.aio.server(), {"Echo": grpc.unary_unary_rpc_method_handler(echo)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("csi.v1.Node", methods)])
    server.add_insecure_port(f"unix:{client.socket_path}")
    await server.start()
    yield
    await server.stop(None)


async def test_messages_may_exceed_the_first_window(client, plugin):
    message = Message(secrets={"key": "x" * 100_000})
    assert await client.call("Echo", message, Message, 30) == message


async def test_response_has_a_limit(client, plugin):
    with pytest.raises(CsiOutcomeUnknown):
        await client.call("Echo", Message(secrets={"key": "x" * 500_000}), Message, 30)


@pytest.mark.parametrize(
    ("code", "kind"),
    [("INTERNAL", CsiError), ("NOT_FOUND", CsiNotFound), ("ABORTED", CsiOutcomeUnknown)],
)
async def test_status_tells_whether_the_call_has_ended(client, plugin, code, kind):
    with pytest.raises(CsiError, match="plugin disks: Echo: zu groß") as caught:
        await client.call("Echo", Message(volume_id=code), Message, 30)
    assert caught.type is kind


async def test_missing_plugin_has_not_received_the_call(client):
    with pytest.raises(CsiError, match="cannot connect") as caught:
        await client.call("Echo", Message(), Message, 30)
    assert caught.type is CsiError


@pytest.mark.parametrize("answer", [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", bytes(100)])
async def test_crash_or_nonsense_leaves_the_outcome_unknown(client, answer):
    def serve(_, writer):
        writer.write(answer)
        writer.close()

    async with await asyncio.start_unix_server(serve, client.socket_path):
        with pytest.raises(CsiOutcomeUnknown, match="plugin disks"):
            await client.call("Echo", Message(), Message, 30)


@pytest.mark.parametrize("timeout_s", [0.05, -1])
async def test_call_to_a_silent_plugin_ends_at_its_deadline(client, timeout_s):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(client.socket_path))
        listener.listen()
        with pytest.raises(CsiError, match=r"no answer|timeout"):
            await client.call("Echo", Message(), Message, timeout_s)

"""A manager that keeps its name and gets another address, as a pod does."""

from __future__ import annotations

import grpc.aio

from manager.adapters.manager_client import ManagerClient


async def test_name_is_resolved_again_after_a_lost_connection() -> None:
    before, after = grpc.aio.server(), grpc.aio.server()
    ports = [server.add_insecure_port("127.0.0.1:0") for server in (before, after)]
    channels = []

    def open_channel(_: str) -> grpc.aio.Channel:
        channels.append(grpc.aio.insecure_channel(f"127.0.0.1:{ports[len(channels)]}"))
        return channels[-1]

    client = ManagerClient(open_channel)
    await before.start()
    await after.start()
    try:
        await client.connect("manager")
        await client.connect("manager")
        await before.stop(None)
        await channels[0].wait_for_state_change(grpc.ChannelConnectivity.READY)

        await client.connect("manager")

        assert grpc.ChannelConnectivity.READY == channels[1].get_state()
    finally:
        await client.reset()
        await after.stop(None)

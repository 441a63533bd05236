"""The port for peers follows the WireGuard phase, and keeps its number."""

from contextlib import closing

import pytest

from agent.peers.listeners import PeerListeners
from engine.overlay.core.addressing import TunnelAddressing
from skep.api.types.networking.wireguard import WireGuardPhase as Phase

INSIDE = "251.0.0.7"


def list_hosts(listeners):
    assert {listener.getsockname()[1] for listener in listeners.sockets} == {listeners.port}
    return {listener.getsockname()[0].replace("::", "0.0.0.0") for listener in listeners.sockets}


@pytest.mark.parametrize(
    ("host", "during_switch"), [("127.0.0.1", {"127.0.0.1", INSIDE}), ("0.0.0.0", {"0.0.0.0"})]
)
def test_port_is_closed_outside_wireguard_only_while_it_is_on(host, during_switch):
    expected = {Phase.OFF: {host}, Phase.ON: {INSIDE}}
    ports = set()
    with closing(PeerListeners(host, 0)) as listeners:
        for phase in [*Phase, *reversed(Phase)]:
            address = "" if phase is Phase.OFF else INSIDE

            assert listeners.update(TunnelAddressing(phase=phase, address=address)) == ""

            assert list_hosts(listeners) == expected.get(phase, during_switch)
            ports.add(listeners.port)
    assert len(ports) == 1

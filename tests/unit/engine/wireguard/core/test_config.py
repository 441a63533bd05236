"""Invalid configurations are refused, and invalid peers are left out with a message."""

import base64

import pytest
from msgspec.structs import replace

from engine.wireguard.core.config import check_config, select_peers
from skep.api.errors import InvalidArgument
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeer


def make_key(number):
    return base64.b64encode(bytes([number]) * 32).decode()


OWN = WireGuardConfig(Address="251.0.0.1", RelaySlot=1)
GOOD = WireGuardPeer(NodeID="good", Address="251.0.0.2", PublicKey=make_key(2), RelaySlot=2)
OTHER = WireGuardPeer(NodeID="other", Address="251.0.0.3", PublicKey=make_key(3))


def select(*peers):
    return select_peers(replace(OWN, Peers=peers), make_key(1))


@pytest.mark.parametrize(
    "fields", [{"Address": "10.0.0.1"}, {"Address": "251.1.0.1"}, {"Port": 0}, {"RelaySlot": 16}]
)
def test_invalid_own_settings_are_refused(fields):
    with pytest.raises(InvalidArgument):
        check_config(replace(OWN, **fields))


@pytest.mark.parametrize(
    "fields",
    [
        {"Address": "10.0.0.3"},
        {"Address": OWN.Address},
        {"Address": GOOD.Address},
        {"PublicKey": "remove"},
        {"PublicKey": make_key(1)},
        {"PublicKey": GOOD.PublicKey},
    ],
)
def test_invalid_peer_is_left_out(fields):
    peers, (fault,) = select(GOOD, replace(OTHER, **fields))

    assert peers == (GOOD,)
    assert "node other" in fault


@pytest.mark.parametrize(
    "fields",
    [
        {"NextPublicKey": GOOD.PublicKey},
        {"NextPublicKey": "="},
        {"RelaySlot": 1},
        {"RelaySlot": 99},
        *({"Endpoints": (e,)} for e in ("example.org:1", "251.1.0.2:1", "0.0.0.0:1", "10.0.0.1")),
    ],
)
def test_invalid_field_of_a_peer_is_left_out(fields):
    peers, (fault,) = select(replace(OTHER, **fields), GOOD)

    assert peers == (OTHER, GOOD)
    assert "node other" in fault


def test_endpoints_are_spelled_as_wg_prints_them():
    (peer,), faults = select(
        replace(OTHER, Endpoints=("[FD00:0::1]:7", "10.0.0.1:7", "[fd00::1]:7"))
    )

    assert (peer.Endpoints, faults) == (("[fd00::1]:7", "10.0.0.1:7"), ())

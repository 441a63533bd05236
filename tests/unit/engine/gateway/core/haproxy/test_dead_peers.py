"""When a connection to a removed task is aborted."""

import pytest

from engine.gateway.core.haproxy.backends import parse_server_address
from engine.gateway.core.haproxy.dead_peers import TcpConnection, should_abort


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        pytest.param({"since_ack_s": 50}, (False, False), id="a slow task"),
        pytest.param({"since_ack_s": 0.3, "retransmits": 1}, (False, False), id="one lost packet"),
        pytest.param({"since_ack_s": 1.2, "probes": 1}, (True, False), id="an unanswered probe"),
        pytest.param(
            {"since_ack_s": 1.2, "probes": 1, "round_trip_s": 0.3}, (False, False), id="a far task"
        ),
        pytest.param(
            {"since_ack_s": 2, "probes": 2, "awaits_response": False},
            (False, False),
            id="a response that has begun",
        ),
        pytest.param({"since_ack_s": 10, "retransmits": 5}, (True, False), id="a short outage"),
        pytest.param({"since_ack_s": 26, "retransmits": 7}, (True, True), id="a lost node"),
    ],
)
def test_only_unanswered_packets_count_against_a_connection(state, expected):
    connection = TcpConnection(local_port=40000, address="10.0.0.1", port=80, **state)

    assert (
        tuple(
            should_abort(connection, is_retryable=is_retryable, is_removed=True)
            for is_retryable in (True, False)
        )
        == expected
    )


@pytest.mark.parametrize(("retransmits", "expected"), [(1, False), (2, True)])
def test_task_in_service_is_not_left_for_one_lost_packet(retransmits, expected):
    connection = TcpConnection(
        local_port=40000, address="10.0.0.1", port=80, since_ack_s=1.5, retransmits=retransmits
    )

    assert should_abort(connection, is_retryable=True, is_removed=False) == expected


def test_server_name_yields_an_ipv6_address():
    assert parse_server_address("task:fd00::1:80:h1") == ("fd00::1", 80)

"""A request to all nodes names each node that gives no usable response."""

from manager.tunnel.broadcast import call_nodes
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.types.nodes import NodeState
from tests.unit.manager.tunnel.harness import Stream, create_node


async def call(nodes, streams, timeout_s):
    responses = {}

    async def open_stream(node_id, _head):
        return streams[node_id]

    def on_response(node, response):
        responses[node.id] = response

    failures = await call_nodes(open_stream, nodes, RequestHead(), int, on_response, timeout_s)
    return responses, {failure.Node: failure.Error for failure in failures}


async def test_each_failure_has_its_reason_and_stops_no_other_node():
    streams = {
        "broken": Stream(200, b"{"),
        "refusing": Stream(403, b'{"message": "no\\nright"}'),
        **{f"n{number}": Stream(200, b"7") for number in range(1000)},
    }
    silent = [create_node("down", NodeState.DOWN), create_node("old", version=2)]

    responses, errors = await call([*silent, *map(create_node, streams)], streams, 60)

    assert [*responses.values()] == [7] * 1000
    assert errors.pop("old").startswith("it runs a release before 0.4.0")
    assert errors.pop("refusing").isprintable()
    assert errors == {"broken": "its response is malformed", "down": "it is down"}


async def test_slow_node_is_named():
    result = await call([create_node("slow")], {"slow": Stream(0)}, 0.01)

    assert result == ({}, {"slow": "it did not answer within 0.01 s"})

"""Each node gets a line, within the limits on size and time."""

from urllib.parse import parse_qs

import msgspec

from manager.diagnostics.collect import stream_reports
from skep.api.types.monitoring.diagnostics import NodeDiagnosticsResult
from tests.unit.manager.tunnel.harness import Stream, create_node


async def collect(create_stream, timeout_s):
    queries = []

    async def open_stream(_node_id, head):
        queries.append(parse_qs(head.query.decode()))
        return create_stream()

    nodes = [create_node(f"n{number}") for number in range(1000)]
    lines = [line async for line in stream_reports(open_stream, nodes, "", timeout_s)]
    assert {line.count(b"\n") for line in lines} == {1}
    return [msgspec.json.decode(line, type=NodeDiagnosticsResult) for line in lines], queries


async def test_thousand_nodes_share_the_size_and_do_not_probe():
    results, queries = await collect(lambda: Stream(200, b'{\n"Time": 7}'), 600)

    assert [result.Report.Time for result in results] == [7] * 1000
    assert queries == [{"part-size": ["8388"], "probe": ["False"]}] * 1000


async def test_hung_nodes_end_at_the_deadline_and_all_are_named():
    results, queries = await collect(lambda: Stream(0), 0.2)

    assert len({result.Node for result in results if result.Error}) == 1000
    assert len(queries) < 1000

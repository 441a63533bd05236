"""Progress events and errors are converted to BuildKit's messages."""

from __future__ import annotations

from engine.builder.buildkit.errors import to_status
from engine.builder.buildkit.progress import to_status_responses
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.progress.events import Vertex, VertexLog, VertexStatus, VertexWarning
from protos.buildkit.errors_pb2 import Source
from skep.api.errors import NotFound


def test_each_event_type_maps_to_its_status_response_field() -> None:
    second = 10**9
    (response,) = to_status_responses(
        [
            Vertex(id="s", name="RUN x", inputs=("b",), started_ns=second + 5, error="bad"),
            VertexStatus(id="transferring", step="s", current=3, total=9, at_ns=second),
            VertexLog(step="s", stream=2, data=b"out", at_ns=second),
            VertexWarning(
                step="s", short="Rule", detail=("why",), source=b"FROM x", lines=((1, 2),)
            ),
        ]
    )

    (step,), (status,) = response.vertexes, response.statuses
    (log,), (warning,) = response.logs, response.warnings
    assert (step.digest, step.name, list(step.inputs), step.error) == ("s", "RUN x", ["b"], "bad")
    assert (step.started.seconds, step.started.nanos) == (1, 5)
    assert not step.HasField("completed")
    assert (status.vertex, status.current, status.total) == ("s", 3, 9)
    assert (log.stream, log.msg) == (2, b"out")
    assert (warning.short, warning.info.data, warning.ranges[0].end.line) == (b"Rule", b"FROM x", 2)


def test_long_logs_are_split_across_messages() -> None:
    """Old clients refuse messages above 4 MB."""
    log_event = VertexLog(step="s", stream=1, data=bytes(600 << 10), at_ns=1)

    sizes = [response.ByteSize() for response in to_status_responses([log_event] * 5)]

    assert max(sizes) < 2 << 20
    assert sum(sizes) > 5 * (600 << 10)


def test_step_error_includes_source_lines() -> None:
    status = to_status(
        StepFailed("exit code: 1", 1, "Dockerfile", b"FROM x\nRUN y", [LineRange(2, 2)])
    )

    (detail,) = status.details
    source = Source.FromString(detail.value)
    assert (status.code, status.message, detail.type_url) == (2, "exit code: 1", "errdefs.Source")
    assert (source.info.filename, source.ranges[0].start.line) == ("Dockerfile", 2)


def test_other_errors_keep_their_grpc_code() -> None:
    assert to_status(NotFound("no such thing")).code == 5

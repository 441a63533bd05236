"""The classes of the fields in BuildKit's responses."""

from engine.builder.access.responses import FIELD_CLASSES, has_text, redact_message
from protos.buildkit import content_pb2
from protos.buildkit import control_pb2 as wire
from skep.api.access.redaction import HIDDEN
from skep.api.access.redactor import PUBLIC_ONLY
from skep.api.access.visibility import Visibility

READ_RESPONSES = (
    wire.BuildHistoryEvent,
    wire.DiskUsageResponse,
    wire.InfoResponse,
    wire.ListWorkersResponse,
    wire.UpdateBuildHistoryResponse,
    content_pb2.InfoResponse,
)


def build_event(value, **attributes):
    record = wire.BuildHistoryRecord(
        Ref="r1",
        FrontendAttrs={"filename": "Dockerfile", "build-arg:A": value, **attributes},
        Exporters=[wire.Exporter(Type="image", Attrs={"name": "app", **attributes})],
        error={"code": 2, "message": value},
        Results={"linux/amd64": {"Attestations": [{"digest": "sha256:1"}]}},
    )
    return wire.BuildHistoryEvent(record=record)


def test_every_field_of_a_response_has_a_class():
    pending, missing = [message.DESCRIPTOR for message in READ_RESPONSES], []
    while pending:
        message = pending.pop()
        pending += [field.message_type for field in message.fields if field.message_type]
        if not message.GetOptions().map_entry:
            classes = FIELD_CLASSES.get(message.name, {})
            missing += [
                f.full_name for f in message.fields if has_text(f) and f.name not in classes
            ]

    assert missing == []


def test_history_shows_arguments_and_errors_only_with_the_right_to_read_logs():
    event = build_event("s3cret", other="s3cret")

    assert redact_message(event, PUBLIC_ONLY) == build_event(HIDDEN)
    assert redact_message(event, PUBLIC_ONLY | {Visibility.LOGS}) == event
    assert event == build_event("s3cret", other="s3cret")

"""Only the allow-lists let text into a bundle."""

import json

from msgspec import Struct

from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import HealthConfig, Mount
from skep.api.types.events import EventActor, EventMessage
from skep.api.types.nodes import NodeSpec
from skep.api.types.tasks import Placement, Task, TaskStatus
from skep.client.bundle.core.messages import MessageFilter
from skep.client.bundle.core.sanitize import Sanitizer
from skep.process.log_records import LoggedException, LogRecord

HIDDEN = "(hidden)"


def sanitize(value):
    return json.loads(Sanitizer(MessageFilter([("cannot", "start")])).encode(value))


def test_container_keeps_its_image_and_names_but_no_command_or_value():
    spec = ContainerSpec(
        Image="web:1@sha256:ab12",
        Command=["a"],
        Args=["b"],
        Env=["PASSWORD=c", "EMPTY=", "MIIEvQIBADANBg", "kqhkiG9w0B=="],
        Healthcheck=HealthConfig(Test=["CMD", "d"], Retries=3),
        Mounts=[Mount(Type="volume", Source="ann:e@files.example.com", Target="/data")],
        Sysctls={"f": "g"},
    )

    result = sanitize(spec)

    assert result["Image"] == "web:1@sha256:ab12"
    assert (result["Command"], result["Args"], result["Sysctls"]) == ([HIDDEN], [HIDDEN], HIDDEN)
    assert result["Env"] == [f"PASSWORD={HIDDEN}", f"EMPTY={HIDDEN}", HIDDEN, HIDDEN]
    assert (result["Healthcheck"]["Test"], result["Healthcheck"]["Retries"]) == ([HIDDEN] * 2, 3)
    assert (result["Mounts"][0]["Source"], result["Mounts"][0]["Target"]) == (HIDDEN, "/data")


def test_label_keeps_its_value_only_if_its_type_has_no_free_text():
    kept = {"skep.stateful": "true", "skep.http.port": "80", "com.docker.stack.namespace": "shop"}
    hidden = dict.fromkeys(
        ("owner", "traefik.users", "skep.notify", "skep.rollout.header", "skep.rollout.bake"), "a b"
    )

    labels = sanitize(NodeSpec(Labels=kept | hidden))["Labels"]

    assert labels == kept | dict.fromkeys(hidden, HIDDEN)


def test_constraint_hides_the_value_of_a_label():
    placement = Placement(Constraints=["node.role == manager", "node.labels.key!=a", "b"])

    assert sanitize(placement)["Constraints"] == [
        "node.role==manager",
        f"node.labels.key!={HIDDEN}",
        HIDDEN,
    ]


def test_event_hides_an_execs_command_and_labels_that_look_like_attributes():
    attributes = {"name": "web", "exitCode": "137", "signal": "a", "image": "b", "role": "c"}
    actor = EventActor("id", attributes)
    event = EventMessage(Type="container", Action="exec_start: d", Actor=actor, time=1, timeNano=1)

    result = sanitize(event)

    assert result["Action"] == f"exec_start: {HIDDEN}"
    assert result["Actor"]["Attributes"] == attributes | dict.fromkeys(
        ("signal", "image", "role"), HIDDEN
    )


def test_message_keeps_the_names_of_its_own_document():
    task = Task(NodeID="node7", Status=TaskStatus(Err="cannot start hunter2 node7"))

    assert sanitize(task)["Status"]["Err"] == f"cannot start {HIDDEN} node7"


def test_log_record_keeps_its_event_ids_and_frames():
    error = LoggedException("KeyError", "'hunter2'", ["agent.daemon:7 run"])
    fields = {"task_id": "t1", "attempt": 2, "new_key": "hunter2"}

    result = sanitize(LogRecord("now", "error", "task.failed", fields, [error]))

    assert (result["Event"], result["Fields"]) == ("task.failed", fields | {"new_key": HIDDEN})
    assert result["Exceptions"] == [{"Type": "KeyError", "Message": HIDDEN, "Frames": error.Frames}]


def test_field_without_a_class_is_hidden_even_with_an_allowed_name():
    class Later(Struct):
        Name: str
        Data: bytes
        Count: int

    assert sanitize(Later("a", b"b", 1)) == {"Name": HIDDEN, "Data": HIDDEN, "Count": 1}


def test_log_record_keeps_the_values_that_only_skep_chooses():
    fields = {"route": "relayed", "via": "n7", "interface": "skep-wg", "space": "low"}

    assert sanitize(LogRecord("now", "info", "wireguard.route_changed", fields))["Fields"] == fields

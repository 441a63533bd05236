"""Values of listings that a live comparison with `docker` does not reach."""

from __future__ import annotations

import pytest

from skep.api.types.cluster_networks import Endpoint, PortConfig
from skep.api.types.services import Service
from skep.api.types.tasks import Task, TaskStatus
from skep.client.core.listing_rows import (
    build_service_row,
    build_task_rows,
    format_age,
    indent_earlier_tasks,
)
from skep.process.times import SECOND_NS, to_api_time

DAY_S = 86400


@pytest.mark.parametrize(
    ("age_s", "text"),
    [
        (-5, "Less than a second"),
        (1, "1 second"),
        (119, "About a minute"),
        (3599, "59 minutes"),
        (5399, "About an hour"),
        (5400, "2 hours"),
        (2 * DAY_S, "2 days"),
        (14 * DAY_S, "2 weeks"),
        (60 * DAY_S, "2 months"),
        (730 * DAY_S, "2 years"),
    ],
)
def test_age_has_dockers_words(age_s, text) -> None:
    assert format_age(to_api_time(10**18), 10**18 + age_s * SECOND_NS) == f"{text} ago"


def test_only_consecutive_ports_of_one_protocol_form_a_range() -> None:
    pairs = [(81, 81, "tcp"), (80, 80, "tcp"), (82, 82, "udp"), (82, 9, "tcp")]
    ports = [
        PortConfig(PublishedPort=a, TargetPort=b, Protocol=protocol, PublishMode="ingress")
        for a, b, protocol in pairs
    ]

    row = build_service_row(Service(Endpoint=Endpoint(Ports=ports)))

    assert row.Ports == "*:80-81->80-81/tcp, *:82->9/tcp, *:82->82/udp"


def test_tasks_are_in_the_order_of_their_slots_and_newest_first() -> None:
    tasks = [
        Task(ID=name, ServiceID="s", Slot=slot, CreatedAt=to_api_time(created_s * SECOND_NS))
        for name, slot, created_s in (("ten", 10, 1), ("old", 2, 1), ("new", 2, 2))
    ]

    rows = indent_earlier_tasks(build_task_rows(tasks, {"s": "web"}, 0, should_truncate=True))

    assert [(r.ID, r.Name) for r in rows] == [
        ("new", "web.2"),
        ("old", " \\_ web.2"),
        ("ten", "web.10"),
    ]


def test_long_error_is_truncated_only_on_request() -> None:
    task = Task(Status=TaskStatus(Err="x" * 31))

    errors = [
        build_task_rows([task], {}, 0, should_truncate=flag)[0].Error for flag in (True, False)
    ]

    assert errors == [f'"{"x" * 29}…"', f'"{"x" * 31}"']

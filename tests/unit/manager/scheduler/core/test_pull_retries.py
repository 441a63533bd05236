"""Where a task goes after its predecessor could not reach the registry."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.scheduler.core.scheduler import Scheduler
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.scheduler.core.samples import (
    assigned_nodes,
    decide,
    node,
    tasks,
    with_state,
)

TIMEOUT = 'Get "https://r.example/v2/": context deadline exceeded'


@pytest.mark.parametrize(
    ("error", "image_nodes", "down", "expected"),
    [
        (TIMEOUT, {"c"}, "", "c"),  # although it has a task of the service already
        ('received unexpected HTTP status 503 of "https://r.example/v2/"', {"c"}, "", "c"),
        (TIMEOUT, {"a", "c"}, "", "c"),  # the image was pruned from a
        (TIMEOUT, set(), "", "b"),
        (TIMEOUT, {"c"}, "c", "b"),
        (TIMEOUT, {"c"}, "bc", "a"),
        ("invalid mount config", {"c"}, "", "a"),
    ],
)
def test_retry_prefers_a_node_with_the_image(
    error: str, image_nodes: set[str], down: str, expected: str
) -> None:
    first, other = tasks("web", 2)
    rejected = replace(first, node_id="a", status=TaskStatus(State=TaskState.REJECTED, Err=error))
    retry = replace(first, id="retry", attempt=1)
    scheduler = Scheduler(lambda _: [rejected, retry], find_image_nodes=lambda _: image_nodes)
    for name in "abc":
        scheduler.set_node(node(name, state="down" if name in down else "ready"))
    scheduler.set_task(with_state(other, TaskState.RUNNING, node_id="c"), 0)
    scheduler.set_task(retry, 0)

    assert assigned_nodes(decide(scheduler)) == {"retry": expected}

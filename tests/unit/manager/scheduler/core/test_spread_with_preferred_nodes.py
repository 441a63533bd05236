"""The preference for a task's data never makes the spread of a service less even."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from manager.scheduler.core.scheduler import Scheduler
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec
from tests.unit.manager.scheduler.core.samples import counts, decide, node, spread_over, tasks

CONTAINER = ContainerSpec(Mounts=[Mount(Type="volume", Source="data", Target="/data")])


@given(
    zones=st.lists(st.sampled_from("abc"), min_size=1, max_size=6),
    preferred=st.lists(st.lists(st.integers(0, 6), max_size=3), min_size=1, max_size=14),
)
def test_tasks_stay_evenly_spread_whatever_they_prefer(zones, preferred) -> None:
    scheduler = Scheduler(list_data_nodes=lambda task: [f"n{n}" for n in preferred[task.slot - 1]])
    nodes = {f"n{number}": zone for number, zone in enumerate(zones)}
    for name, zone in nodes.items():
        scheduler.set_node(node(name, labels={"zone": zone}))
    spec = TaskSpec(ContainerSpec=CONTAINER, Placement=spread_over("zone"))
    for task in tasks("db", len(preferred), spec=spec):
        scheduler.set_task(task, 0)

    placed = Counter(counts(decide(scheduler)))

    by_zone = [[placed[name] for name in nodes if nodes[name] == zone] for zone in set(zones)]
    assert placed.total() == len(preferred)
    for group in (*by_zone, [*map(sum, by_zone)]):
        assert max(group) - min(group) <= 1


def test_service_without_volumes_is_never_asked_about() -> None:
    asked = []
    scheduler = Scheduler(list_data_nodes=lambda task: asked.append(task) or [])
    scheduler.set_node(node("n1"))
    for task in tasks("web", 2):
        scheduler.set_task(task, 0)

    assert (counts(decide(scheduler)), asked) == ({"n1": 2}, [])

"""A node and a task to translate into a container."""

from __future__ import annotations

from agent.executor.core.task_to_container import TemplateNodeInfo
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.tasks import TaskSpec

NODE = TemplateNodeInfo("n1", "host0", "linux", "x86_64")
TASK = AssignedTask(
    ID="t1",
    ServiceID="s1",
    ServiceName="web",
    ServiceLabels={"tier": "front"},
    Slot=3,
    NodeID="n1",
    Spec=TaskSpec(ContainerSpec=ContainerSpec(Image="nginx")),
)

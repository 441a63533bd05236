"""Steps that scenarios with a replication group share."""

from tests.sim.cluster.group_operator import NAME, GroupOperator
from tests.sim.cluster.oracle import Oracle
from tests.sim.cluster.replication import build_group

OLD, NEW = "member:1", "member:2"
SWITCHOVER = "skep.replication.switchover"


def build(image=OLD, command="switchover", replicas=3, **variables):
    spec = build_group(NAME, image, **variables)
    spec["Labels"][SWITCHOVER] = command
    spec["Mode"]["Replicated"]["Replicas"] = replicas
    spec["TaskTemplate"]["Placement"]["Constraints"] = ["node.labels.banned!=yes"]
    return spec


async def create_operator(cluster):
    await cluster.update_node(cluster.leader, Availability="pause")
    return GroupOperator(cluster, Oracle(cluster))


async def install(cluster, spec=None, primary=1):
    return await (await create_operator(cluster)).install(spec or build(), primary)

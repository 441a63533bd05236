"""Find running tasks whose container was taken off one of the task's networks.

Other nodes keep sending to the task's address. `docker network connect` is no remedy, because it
gives the container another address.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from agent.core.assignments import RunningTask
from agent.core.task_to_container import is_predefined
from engine.containers.record import ContainerRecord
from skep.api.types.assignments import AssignedNetwork
from skep.api.types.node_health import NodeProblem


async def check_disconnected_tasks(
    list_tasks: Callable[[], Iterable[RunningTask]],
    list_containers: Callable[[], Iterable[ContainerRecord]],
) -> list[NodeProblem]:
    """Return a problem for each task that lacks its endpoint on one of its networks."""
    records = {record.id: record for record in list_containers() if record.state.has_process}
    problems = []
    for running in list_tasks():
        record = records.get(running.container_id)
        if record is not None and (names := _list_lost_networks(running, record)):
            message = (
                f"task {record.name} was disconnected from its network {', '.join(names)}: replace "
                f"it with `docker service update --force {running.task.ServiceName}` on a manager"
            )
            problems.append(NodeProblem(reason="task-disconnected", message=message))
    return problems


def _list_lost_networks(running: RunningTask, record: ContainerRecord) -> list[str]:
    attached = [
        (attachment, network)
        for attachment in running.task.Networks
        if (network := running.networks.get(attachment.NetworkID)) is not None
    ]
    if any(is_predefined(network) for _, network in attached):
        return []  # its container gets none of the cluster's networks
    return [network.Spec.Name for own, network in attached if not _has_endpoint(record, own)]


def _has_endpoint(record: ContainerRecord, attachment: AssignedNetwork) -> bool:
    # On a network such as a macvlan, the node chooses the address.
    addresses = {address.partition("/")[0] for address in attachment.Addresses}
    return any(
        endpoint.NetworkID == attachment.NetworkID
        and (not addresses or addresses & {endpoint.IPAddress, endpoint.GlobalIPv6Address})
        for endpoint in record.endpoints.values()
    )

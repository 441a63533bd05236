"""Describe the steps of a removal."""

from __future__ import annotations

from collections.abc import Iterator

from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.client.core.names import join_names
from skep.client.machines.core.local_data import (
    assess_data,
)
from skep.client.machines.core.record import Departure
from skep.client.machines.core.removal_state import (
    ClusterState,
    MachineState,
    RemovalOptions,
    Target,
    is_manager,
)


def format_heading(target: Target) -> str:
    """Return a target's name, with its ssh destination."""
    destination = target.machine.destination if target.machine else target.name
    return target.name if destination == target.name else f"{target.name} ({destination})"


def list_steps(
    target: Target, cluster: ClusterState, options: RemovalOptions, *, ends_cluster: bool
) -> list[str]:
    """Return a line for each step of a target's removal."""
    machine_steps = _list_machine_steps(target, target.machine, options) if target.machine else ()
    if target.node is None:
        return [*machine_steps]
    if ends_cluster:
        return ["END the cluster, with its services, secrets and configs", *machine_steps]
    return [*_list_node_steps(target, cluster), *machine_steps, "remove the node from the cluster"]


def _list_node_steps(target: Target, cluster: ClusterState) -> Iterator[str]:
    if target.can_drain:
        moves = [move for move in cluster.moves if move.SourceNode == target.name]
        for move in moves:
            services = f", and stop {join_names(move.Services)} meanwhile" if move.Services else ""
            yield f"move {join_names(move.Volumes)} to {move.TargetNode}{services}"
        for copy in cluster.drain.Copies:
            if copy.From == target.name:
                yield f"copy the image {copy.Image} to other nodes"
        moved = {name for move in moves for name in move.Services}
        tasks = [
            move.Name
            for move in cluster.drain.Moves
            if move.From == target.name and move.Name.rpartition(".")[0] not in moved
        ]
        yield f"drain it of {join_names(tasks)}" if tasks else "drain it"
    if target.node is not None and is_manager(target.node):
        yield "demote it to a worker"


def _list_machine_steps(
    target: Target, machine: MachineState, options: RemovalOptions
) -> Iterator[str]:
    record = machine.record
    if machine.is_member:
        state = ", cluster state" if target.node is not None and is_manager(target.node) else ""
        yield f"leave the swarm, which deletes the node's keys{state} and tasks' logs"
    if rules := [f"{rule.port} in {rule.tool}" for rule in record.firewall_rules]:
        yield f"remove the firewall rules for {join_names(rules)}"
    if record.docker_group:
        yield f"remove {join_names(record.docker_group)} from the group docker"
    if record.files:
        yield f"delete {join_names(record.files)}, unless you have replaced it"
    others = [name for name in record.packages if name != "skep"]
    if machine.has_recorded_package:
        yield "remove the package skep, and /etc/skep unless it has files of yours"
    if others:
        yield f"purge its dependencies, unless others need them: {join_names(others)}"
    yield from _list_data_steps(target, machine, options)


def _list_data_steps(
    target: Target, machine: MachineState, options: RemovalOptions
) -> Iterator[str]:
    departure = assess_data(machine.data, target.departure)
    if not machine.has_recorded_package:
        yield "keep Skep and its data: `skep node add` has not installed it"
    elif departure.data_root != DEFAULT_DATA_ROOT:
        yield f"keep {departure.data_root}, which the daemon's configuration names"
    elif not departure.unique:
        yield f"delete {DEFAULT_DATA_ROOT}, which then has no data of its own"
    elif options.delete_data:
        yield (
            f"DELETE {DEFAULT_DATA_ROOT}, which has the only copy of {join_names(departure.unique)}"
        )
    else:
        yield f"keep {describe_kept_root(departure)}"


def describe_kept_root(departure: Departure) -> str:
    """Say why a data root stays, and which data of other nodes stays with it."""
    copies = [*dict.fromkeys(name.partition(".moved-")[0] for name in departure.copied_volumes)]
    others = (
        f"images, logs and the old data of {join_names(copies)}" if copies else "images and logs"
    )
    return (
        f"{departure.data_root}, which has the only copy of {join_names(departure.unique)}. It "
        f"also keeps {others}: delete it before you give the machine away"
    )

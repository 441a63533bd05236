"""Find the nodes and machines that `skep node rm` names, and prove that they belong together."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from http import HTTPStatus
from typing import Final

from skep.api.errors import Conflict, NotFound, SkepError, Unavailable
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import Node, has_engine
from skep.api.types.swarm import LocalNodeState, SwarmInfo
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.machines.connections import Connector
from skep.client.machines.core.destination import NO_DOCKER_HINT, Destination, parse_destination
from skep.client.machines.core.record import EMPTY_RECORD, Departure
from skep.client.machines.core.removal_state import MachineState, Target
from skep.client.machines.local_data import read_local_data
from skep.client.machines.locate import fetch_membership, find_destination
from skep.client.machines.machine import Machine
from skep.client.machines.record import read_record
from skep.client.output.terminal import print_warning

_HAS_SKEP: Final = "[ -S /run/skep.sock ] || command -v skep"


class TargetFinder:
    """Resolves the arguments. `machines` has the machine of each target, by its destination.

    connector:  None if the machines are to stay untouched.
    """

    def __init__(self, api: ApiClient, connector: Connector | None) -> None:
        self.machines: dict[str, Machine] = {}
        self._api = api
        self._connector = connector

    @cached_property
    def nodes(self) -> list[Node]:
        """All nodes. Errors: SkepError."""
        return self._api.get("/nodes", list[Node])

    def find_all(self, refs: Sequence[str]) -> list[Target]:
        """Return a target for each node or machine, even if it is named twice."""
        targets: dict[str, Target] = {}
        for ref in refs:
            is_destination = "@" in ref or ref.startswith("ssh://")
            target = self._find_machine(ref) if is_destination else self._find_node(ref)
            key = target.node.ID if target.node else target.name
            if key not in targets or targets[key].machine is None:
                targets[key] = target
        return list(targets.values())

    def _find_node(self, ref: str) -> Target:
        try:
            node = self._api.get(api_path("nodes", ref), Node)
        except ErrorResponse as error:
            if error.http_status != HTTPStatus.NOT_FOUND:
                raise
            raise NotFound(
                f"the cluster has no node {ref}: see `skep node ls`. To clean a machine that has "
                "left it, write USER@HOST"
            ) from None
        name = _get_name(node)
        if self._connector is None or not has_engine(node.Description):
            return Target(name=name, node=node)
        try:
            if (destination := find_destination(node)) is None:
                raise NotFound(
                    f"it has no label {SSH_DESTINATION}. Name it as USER@HOST, or add --no-ssh"
                )
            machine = self._connector.open(destination)
            state, node_id = self._inspect(machine)
            if node_id != node.ID:
                identity = f"the node {node_id}" if state.is_member else "in no swarm"
                raise Conflict(
                    f"the machine at {destination} is {identity}. Correct the label "
                    f"{SSH_DESTINATION}, or add --no-ssh"
                )
        except SkepError as error:
            return Target(name=name, node=node, machine_error=error.message)
        return self._build_target(machine, state, node)

    def _find_machine(self, ref: str) -> Target:
        destination = parse_destination(ref)
        if self._connector is None:
            raise Conflict(f"--no-ssh takes the names of nodes, not {destination}")
        machine = self._connector.open(destination)
        state, node_id = self._inspect(machine)
        if not state.is_member and state.record == EMPTY_RECORD:
            raise NotFound(
                f"{destination} is in no swarm, and has no record of changes by `skep node add`: "
                "there is nothing to remove"
            )
        try:
            node = next((node for node in self.nodes if node_id == node.ID), None)
        except SkepError as error:
            if state.is_member:
                raise
            node = None  # the machine may have been the last node
            print_warning(f"cannot check that the cluster has forgotten it: {error.message}")
        if node is None and state.is_member:
            self._check_was_removed(machine, state, destination)
        return self._build_target(machine, state, node)

    def _inspect(self, machine: Machine) -> tuple[MachineState, str]:
        """Return a machine's state, and the id that it has or had as a node."""
        record = read_record(machine)
        try:
            swarm, data = fetch_membership(machine), read_local_data(machine)
        except Unavailable as error:
            # Only a removal in progress, or a missing installation, explains a silent daemon.
            departure = record.departure or Departure()
            node_file = f"{departure.data_root}/swarm/node.json"  # it may have joined again
            is_assessed = departure.has_left and machine.read_file(node_file) is None
            if not is_assessed and not machine.run(_HAS_SKEP, check=False).exit_code:
                raise Unavailable(
                    f"the daemon on {machine.destination} does not answer ({error.message}): "
                    "start it with `systemctl start skep`"
                ) from error
            swarm, data = SwarmInfo(LocalNodeState=LocalNodeState.INACTIVE), None
        is_member = swarm.LocalNodeState != LocalNodeState.INACTIVE
        state = MachineState(
            destination=str(machine.destination), record=record, data=data, is_member=is_member
        )
        return state, swarm.NodeID if is_member else (record.departure or Departure()).node_id

    def _check_was_removed(
        self, machine: Machine, state: MachineState, destination: Destination
    ) -> None:
        """Check that a member which the cluster does not list has this cluster's CA."""
        assert state.data is not None
        roots = machine.read_file(f"{state.data.data_root}/swarm/certificates/root.crt") or b""
        own_roots = {node.Description.TLSInfo.TrustRoot.strip() for node in self.nodes} - {""}
        if not any(root.encode() in roots for root in own_roots):
            raise Conflict(
                f"{destination} is a node of another cluster: use that cluster's context. If that "
                "cluster is gone, first run `docker -H unix:///run/skep.sock swarm leave --force` "
                f"on the machine; {NO_DOCKER_HINT}"
            )

    def _build_target(self, machine: Machine, state: MachineState, node: Node | None) -> Target:
        self.machines[state.destination] = machine
        # A member may have got new data since an earlier attempt.
        departure = None if state.is_member else state.record.departure
        return Target(
            name=_get_name(node) if node else state.destination,
            node=node,
            machine=state,
            departure=departure or Departure(node_id=node.ID if node else ""),
        )


def _get_name(node: Node) -> str:
    return node.Description.Hostname or node.ID

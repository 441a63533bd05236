"""Errors about a cluster's objects, with Docker's messages.

Docker passes SwarmKit's errors to clients with the gRPC prefix (`rpc error: code = …`), and clients
match the whole text, so `rpc_text` adds that prefix. `InvalidSpec` is for errors in a spec.
The class names are sent over gRPC (see protos/errors.py), so they must not change.
The HTTP status codes follow Engine API 1.56, where a failed precondition maps to 400.
"""

from __future__ import annotations

from collections.abc import Sequence

from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError, Unavailable, Unsupported

REMEMBERED_EXECS = 1000
"""The maximum number of interrupted execs that a manager or node keeps track of."""


def rpc_text(code: str, text: str) -> str:
    """Format a message as a gRPC status error, as Go clients print it."""
    return f"rpc error: code = {code} desc = {text}"


class InvalidSpec(InvalidArgument):
    """The spec is invalid: 400."""

    def __init__(self, text: str) -> None:
        super().__init__(rpc_text("InvalidArgument", text))
        self.reason = text


class FailedPrecondition(SkepError):
    """The cluster's state does not allow the operation: 400."""

    http = 400
    grpc = "FAILED_PRECONDITION"

    def __init__(self, text: str) -> None:
        super().__init__(rpc_text("FailedPrecondition", text))
        self.reason = text


class Unimplemented(Unsupported):
    """The requested change to a service is not supported: 501."""

    def __init__(self, text: str) -> None:
        super().__init__(rpc_text("Unimplemented", text))


class NoSuchService(NotFound):
    """No service has this id, name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"service {ref} not found")


class NoSuchTask(NotFound):
    """No task has this id, name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"task {ref} not found")


class NoSuchNode(NotFound):
    """No node has this id, host name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"node {ref} not found")


class NoSuchSecret(NotFound):
    """No secret has this id, name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"secret {ref} not found")


class NoSuchConfig(NotFound):
    """No config has this id, name or unique id prefix."""

    def __init__(self, ref: str) -> None:
        super().__init__(f"config {ref} not found")


class AmbiguousRef(InvalidArgument):
    """A name or id prefix matches more than one object; `noun` is service, task, node, ..."""

    def __init__(self, noun: str, ref: str, matches: int) -> None:
        super().__init__(f"{noun} {ref} is ambiguous ({matches} matches found)")


class StaleVersion(Conflict):
    """The object changed after the version that the update is based on. Docker returns 500."""

    http = 500

    def __init__(self) -> None:
        super().__init__(rpc_text("Unknown", "update out of sequence"))


class NameConflict(Conflict):
    """Another object of the same kind already uses the name; `detail` is Docker's message."""

    grpc = "ALREADY_EXISTS"

    def __init__(self, detail: str = "name conflicts with an existing object") -> None:
        super().__init__(rpc_text("AlreadyExists", detail))


class ServiceExists(NameConflict):
    """A service with this name already exists."""

    def __init__(self, name: str) -> None:
        super().__init__(f"name conflicts with an existing object: service {name} already exists")


class SecretExists(NameConflict):
    """A secret with this name already exists."""

    def __init__(self, name: str) -> None:
        super().__init__(f"secret {name} already exists")


class ConfigExists(NameConflict):
    """A config with this name already exists."""

    def __init__(self, name: str) -> None:
        super().__init__(f"config {name} already exists")


class UsedByServices(InvalidSpec):
    """A secret or a config (`noun`) that services use cannot be removed."""

    def __init__(self, noun: str, name: str, services: Sequence[str]) -> None:
        services_noun = "service" if len(services) == 1 else "services"
        super().__init__(
            f"{noun} '{name}' is in use by the following {services_noun}: {', '.join(services)}"
        )


class OnlyLabelsChange(InvalidSpec):
    """Secrets and configs are immutable, except for their labels."""

    def __init__(self) -> None:
        super().__init__("only updates to Labels are allowed")


class ReferencesMissing(InvalidSpec):
    """A service references secrets or configs (`noun`) that do not exist."""

    def __init__(self, noun: str, names: Sequence[str]) -> None:
        subject = noun if len(names) == 1 else f"{noun}s"
        super().__init__(f"{subject} not found: {', '.join(names)}")


# Services and networks


class ModeChange(Unimplemented):
    """The mode of a service cannot be changed."""

    def __init__(self) -> None:
        super().__init__("service mode change is not allowed")


class ServiceRename(Unimplemented):
    """A service cannot be renamed."""

    def __init__(self) -> None:
        super().__init__("renaming services is not supported")


class OldNetworksChange(Unimplemented):
    """The deprecated field `ServiceSpec.Networks` may only be emptied."""

    def __init__(self) -> None:
        super().__init__("networks must be migrated to TaskSpec before being changed")


class NoPreviousSpec(FailedPrecondition):
    """A service that was never updated cannot be rolled back."""

    def __init__(self, service_id: str) -> None:
        super().__init__(f"service {service_id} does not have a previous spec")


class PublishedPortTaken(InvalidSpec):
    """Another service publishes the port; `mode` is "an ingress" or "a host-published"."""

    def __init__(self, port: int, name: str, service_id: str, mode: str) -> None:
        super().__init__(
            f"port '{port}' is already in use by service '{name}' ({service_id}) as {mode} port"
        )


class IngressAttachment(InvalidSpec):
    """A service joins the ingress network by publishing ports, not by attaching explicitly."""

    def __init__(self, name: str) -> None:
        super().__init__(f'Service cannot be explicitly attached to the ingress network "{name}"')


class IngressMissing(FailedPrecondition):
    """A service publishes ports, and the ingress network was removed."""

    def __init__(self) -> None:
        super().__init__("service needs ingress network, but no ingress network is present")


class NetworkUsed(FailedPrecondition):
    """A network that services or tasks (`noun`) use cannot be removed."""

    def __init__(self, network_id: str, noun: str, consumer_id: str) -> None:
        super().__init__(f"network {network_id} is in use by {noun} {consumer_id}")


class IngressUsed(FailedPrecondition):
    """The ingress network cannot be removed while a service publishes ports on it."""

    def __init__(self, service_id: str) -> None:
        super().__init__(
            f"ingress network cannot be removed because service {service_id} depends on it"
        )


# Nodes


class NodeNotDown(FailedPrecondition):
    """A node that is up must leave the swarm itself, or be removed by force."""

    def __init__(self, node_id: str) -> None:
        super().__init__(f"node {node_id} is not down and can't be removed")


class ManagerNotDemoted(FailedPrecondition):
    """A manager must be demoted before it is removed."""

    def __init__(self, node_id: str) -> None:
        super().__init__(
            f"node {node_id} is a cluster manager and is a member of the raft cluster. It must be "
            "demoted to worker before removal"
        )


class LastManager(FailedPrecondition):
    """The last manager of a swarm cannot be demoted."""

    def __init__(self) -> None:
        super().__init__("attempting to demote the last manager of the swarm")


class NodeWithoutEngine(FailedPrecondition):
    """A node without an engine must stay drained: its tasks would never start."""

    def __init__(self) -> None:
        super().__init__(
            "this node is a manager without an engine: it cannot run tasks, so it stays drained"
        )


class QuorumLoss(FailedPrecondition):
    """The remaining managers would have no quorum."""

    def __init__(self) -> None:
        super().__init__("can't remove member from the raft: this would result in a loss of quorum")


class ExecInterrupted(Unavailable):
    """Returned when a client inspects an exec whose stream was interrupted.

    The Docker CLI inspects an exec when its stream ends. Without this error, it would exit with 0
    for a command that is still running, or that succeeded but whose output was lost.
    """

    def __init__(self) -> None:
        super().__init__(
            "the connection to the task's node broke while the command ran: its output is "
            "incomplete, and it may still be running"
        )

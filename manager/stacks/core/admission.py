"""Validate a stack as a whole. Its individual objects are validated separately."""

from __future__ import annotations

from collections import Counter
from typing import Final

import msgspec

from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.names import check_stack_name, quoted
from manager.state.core.service_spec import REPLICA_LIMIT
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stacks import MAX_PROJECT_BYTES, StackProject, StackSpec
from skep.process.times import DAY_NS, SECOND_NS

OBJECT_LIMIT: Final = 250
"""Maximum number of objects per kind. The leader checks and writes them in one transaction."""

_MAX_DEADLINE_NS: Final = 7 * DAY_NS


def check_stack_spec(spec: StackSpec) -> None:
    """Reject a stack that has an invalid name or duplicate objects, or that exceeds a limit.

    Errors:  InvalidArgument.
    """
    check_stack_name(spec.Name)
    if not spec.Services:
        raise InvalidArgument(
            f"stack {spec.Name} has no services: to remove it, run skep stack rm {spec.Name}"
        )
    _check_names("service", [service.Name for service in spec.Services])
    _check_names("network", [network.Name for network in spec.Networks])
    _check_names("secret", [secret.Name for secret in spec.Secrets])
    _check_names("config", [config.Name for config in spec.Configs])
    # Skip services that exceed the limit on their own: per-service validation reports them.
    replicas = sum(n for n in map(get_replicas, spec.Services) if n <= REPLICA_LIMIT)
    if replicas > REPLICA_LIMIT:
        raise InvalidArgument(f"the stack has {replicas} replicas: the limit is {REPLICA_LIMIT}")


def check_project(project: StackProject) -> None:
    """Reject a project that is too large to keep in each revision. Errors: InvalidArgument."""
    if len(msgspec.json.encode(project)) > MAX_PROJECT_BYTES:
        raise InvalidArgument(f"the stack's Project is larger than {MAX_PROJECT_BYTES >> 10} KiB")


def check_deadline(deadline_ns: int) -> None:
    """Reject a deadline that is out of range. Errors: InvalidArgument."""
    if not SECOND_NS <= deadline_ns <= _MAX_DEADLINE_NS:
        raise InvalidArgument("the deadline must be between one second and seven days")


def _check_names(kind: str, names: list[str]) -> None:
    if len(names) > OBJECT_LIMIT:
        raise InvalidArgument(f"the stack has {len(names)} {kind}s: the limit is {OBJECT_LIMIT}")
    for name, count in Counter(name.lower() for name in names).items():
        if count > 1:
            raise InvalidArgument(f"the stack has {count} {kind}s named {quoted(name[:100])}")

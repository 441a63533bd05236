"""Claims, which bind volumes and the slots of stateful services to nodes. Not in Docker's API."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.containers import Mount

CLAIMED_VOLUMES_LABEL: Final = "internal.skep.claimed-volumes"
"""A task label with a comma-separated list of claimed mount sources, which must already exist."""

CLAIMS_LABEL: Final = "internal.skep.claims"
"""A task label: `CLAIM=SOURCE` for each claimed mount. If absent, the slot's claim applies."""

KEEPS_ANONYMOUS_LABEL: Final = "internal.skep.keeps-unnamed-volumes"
"""Marks a task whose anonymous volumes carry over to the next task in its slot."""

PROVISIONAL: Final = "provisional"
"""That label's value if the managers require an image's volume only once a task has run with it."""

EXCLUSIVE_LABEL: Final = "internal.skep.exclusive-mounts"
"""A label of a task and its container: the mount sources that allow one writer, with commas."""

SINGLE_LABEL: Final = "internal.skep.single-task-mounts"
"""Like `EXCLUSIVE_LABEL`, but containers outside the swarm may write there too."""

PRIVATE_LABEL: Final = "internal.skep.private-mounts"
"""A label of a task and its container: the mount sources that no other stack may write to."""

GENERATION_LABEL: Final = "internal.skep.group-generation"
"""A label of a member's task, whose value the container gets as `GENERATION_VARIABLE`."""

GENERATION_VARIABLE: Final = "SKEP_GROUP_GENERATION"

HAS_DATA_LABEL: Final = "internal.skep.group-has-data"
"""Marks a member whose group has had a primary. The container gets `HAS_DATA_VARIABLE`."""

HAS_DATA_VARIABLE: Final = "SKEP_GROUP_HAS_DATA"

SUCCESSOR_LABEL: Final = "internal.skep.group-successor"
"""Marks the task of a single server whose data may have been a member's."""

WARNING_HEADER: Final = "Skep-Warning"
"""The response header for warnings about moving or releasing a claim, as percent-encoded lines."""


class VolumeUse(StrEnum):
    """A volume's usage mode. By default, a volume is pinned to a node, with one writer per slot."""

    CACHE = "cache"
    """Every node may have its own copy."""
    REMOTE = "remote"
    """All nodes access the same remote storage."""
    SHARED = "shared"
    """The volume is pinned to a node, and several tasks may write to it, also of other stacks."""
    MEMBER = "member"
    """In a replication group, the state of one member, which is not part of the group's data."""


class ClaimState(StrEnum):
    """The state of a claim: its task is running or waiting to run, or no service uses it."""

    RUNNING = "running"
    WAITING = "waiting"
    UNUSED = "unused"


class ClaimStatus(Struct, frozen=True, kw_only=True):
    """The status of a claim.

    Name:     `<service>.<slot>` for a stateful slot, the name of a volume, or `<stack>:<path>` for
              a bind mount.
    Service:  for a volume or bind mount, the first service that mounted it.
    Slot:     0 if the service's slots share the volume or bind mount.
    Reason:   explains why the claim's tasks are not running, or notes that their node is down.
    IsMember: `Service` is a replication group.
    GroupVolumes: for a member's data, the names by which backups and restores know the group.
    IsUncleaned: the volume is a copy of another stack's data whose cleaning has yet to succeed.
    """

    Name: str
    Service: str
    Slot: int
    NodeID: str
    Hostname: str
    Volumes: list[str] = field(default_factory=list)
    State: ClaimState
    Reason: str = ""
    IsMember: bool = False
    IsUncleaned: bool = False
    GroupVolumes: list[str] = field(default_factory=list)


def list_claimable_volumes(mounts: Iterable[Mount]) -> list[str]:
    """Return the names of the named volumes that are mounted for writing."""
    names = (mount.Source for mount in mounts if mount.Type == "volume" and not mount.ReadOnly)
    return [*dict.fromkeys(name for name in names if name)]


def format_claim_names(names: Mapping[str, str]) -> str:
    """Encode a map from mount source to claim name as the value of `CLAIMS_LABEL`."""
    return ",".join(f"{name}={source}" for source, name in names.items())


def parse_claim_names(text: str) -> dict[str, str]:
    """Decode the value of `CLAIMS_LABEL` into a map from mount source to claim name."""
    pairs = (item.partition("=") for item in text.split(",") if item)
    return {source: name for name, _, source in pairs}


def describe_data(source: str) -> str:
    """Return `the volume NAME`, or `the folder PATH`."""
    return f"the {'folder' if source.startswith('/') else 'volume'} {source}"


def describe_outside_writer(source: str, container: str) -> str:
    """Name data that a task waits for, the container that can write to it, and the remedy."""
    return (
        f"{describe_data(source)}, to which the container {container} outside the swarm can "
        "write: remove that container with `docker compose down` (without -v), or with "
        "`docker stop` and `docker rm`"
    )

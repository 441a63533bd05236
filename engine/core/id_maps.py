"""Translate user and group ids between a user namespace and the host.

Worker processes import this module, so it avoids modules that are slow to import.
Source:  user_namespaces(7).
"""

from __future__ import annotations

# The id that the kernel reports in place of any id that is not mapped into a namespace.
OVERFLOW_ID = 65534


class UnmappedId(ValueError):
    """An id is not mapped to the host."""

    def __init__(self, number: int) -> None:
        super().__init__(f"Container ID {number} cannot be mapped to a host ID")


class IdMap:
    """A uid_map or gid_map: ranges of (first container id, first host id, length)."""

    __slots__ = ("ranges",)

    def __init__(self, ranges: tuple[tuple[int, int, int], ...]) -> None:
        self.ranges = ranges

    @classmethod
    def from_subordinate_ranges(cls, ranges: list[tuple[int, int]]) -> IdMap:
        """Map the subuid or subgid ranges (first, length) to consecutive container ids from 0."""
        mapped = []
        container_id = 0
        for first, count in ranges:
            mapped.append((container_id, first, count))
            container_id += count
        return cls(tuple(mapped))

    def __eq__(self, other: object) -> bool:
        """Return whether the ranges are the same."""
        return isinstance(other, IdMap) and self.ranges == other.ranges

    def __hash__(self) -> int:
        """Hash the ranges."""
        return hash(self.ranges)

    @property
    def count(self) -> int:
        """The number of mapped container ids, which start at 0."""
        return sum(count for _, _, count in self.ranges)

    def to_host(self, number: int) -> int:
        """Return the host id for a container id. Errors: UnmappedId."""
        for container_id, host_id, count in self.ranges:
            if container_id <= number < container_id + count:
                return host_id + number - container_id
        raise UnmappedId(number)

    def to_container(self, number: int) -> int | None:
        """Return the container id for a host id, or None if it is not mapped."""
        for container_id, host_id, count in self.ranges:
            if host_id <= number < host_id + count:
                return container_id + number - host_id
        return None

    def to_proc_format(self) -> str:
        """Return the lines for uid_map and gid_map."""
        return "".join("{} {} {}\n".format(*entry) for entry in self.ranges)


class IdMaps:
    """The uid map and the gid map of a user namespace.

    `keep_unmapped` leaves host ids that are not mapped into the namespace unchanged. Otherwise
    they become the overflow id, as they would for a process in the namespace.
    """

    __slots__ = ("groups", "keep_unmapped", "users")

    def __init__(self, users: IdMap, groups: IdMap, *, keep_unmapped: bool = False) -> None:
        self.users = users
        self.groups = groups
        self.keep_unmapped = keep_unmapped

    def __eq__(self, other: object) -> bool:
        """Return whether the maps are the same."""
        return isinstance(other, IdMaps) and self.to_text() == other.to_text()

    def __hash__(self) -> int:
        """Hash the maps."""
        return hash(self.to_text())

    @property
    def root(self) -> tuple[int, int]:
        """The host uid and gid of the namespace's root user. Errors: UnmappedId."""
        return self.users.to_host(0), self.groups.to_host(0)

    def to_host(self, uid: int, gid: int) -> tuple[int, int]:
        """Translate a container uid and gid to host ids. Errors: UnmappedId."""
        return self.users.to_host(uid), self.groups.to_host(gid)

    def to_container(self, uid: int, gid: int) -> tuple[int, int]:
        """Translate a host uid and gid to container ids."""
        return self._to_container(self.users, uid), self._to_container(self.groups, gid)

    def with_keep_unmapped(self) -> IdMaps:
        """Return a copy of the maps with `keep_unmapped` set."""
        return IdMaps(self.users, self.groups, keep_unmapped=True)

    def to_text(self) -> str:
        """Serialize the maps as a single command-line argument."""
        parts = [
            ",".join("{}:{}:{}".format(*entry) for entry in id_map.ranges)
            for id_map in (self.users, self.groups)
        ]
        return ";".join([*parts, "keep" if self.keep_unmapped else ""])

    @classmethod
    def from_text(cls, text: str) -> IdMaps | None:
        """Parse the result of `to_text`; return None for ""."""
        if not text:
            return None
        users, groups, keep = text.split(";")
        return cls(_parse_map(users), _parse_map(groups), keep_unmapped=bool(keep))

    def _to_container(self, id_map: IdMap, number: int) -> int:
        mapped = id_map.to_container(number)
        if mapped is not None:
            return mapped
        return number if self.keep_unmapped else OVERFLOW_ID


def _parse_map(text: str) -> IdMap:
    ranges = []
    for entry in filter(None, text.split(",")):
        container_id, host_id, count = entry.split(":")
        ranges.append((int(container_id), int(host_id), int(count)))
    return IdMap(tuple(ranges))

"""Maps between user and group ids inside a user namespace and on the host.

Helper processes load this file, so it imports only modules that load fast.
Source:  user_namespaces(7).
"""

from __future__ import annotations

# The kernel shows this for ids that are not mapped into a namespace.
OVERFLOW_ID = 65534


class NotMapped(ValueError):
    """An id is not mapped to the host."""

    def __init__(self, number: int) -> None:
        super().__init__(f"Container ID {number} cannot be mapped to a host ID")


class IdMap:
    """Ranges (first id inside, first id outside, length), as in uid_map."""

    __slots__ = ("ranges",)

    def __init__(self, ranges: tuple[tuple[int, int, int], ...]) -> None:
        self.ranges = ranges

    @classmethod
    def of_subordinates(cls, ranges: list[tuple[int, int]]) -> IdMap:
        """Return the map that places ranges of host ids (first, length) one after another."""
        mapped = []
        inside = 0
        for first, count in ranges:
            mapped.append((inside, first, count))
            inside += count
        return cls(tuple(mapped))

    def __eq__(self, other: object) -> bool:
        """Return whether the ranges are the same."""
        return isinstance(other, IdMap) and self.ranges == other.ranges

    def __hash__(self) -> int:
        """Hash the ranges."""
        return hash(self.ranges)

    @property
    def count(self) -> int:
        """The number of ids inside; they start at 0."""
        return sum(count for _, _, count in self.ranges)

    def to_host(self, number: int) -> int:
        """Return the host id for an id inside. Errors: NotMapped."""
        for inside, outside, count in self.ranges:
            if inside <= number < inside + count:
                return outside + number - inside
        raise NotMapped(number)

    def to_container(self, number: int) -> int | None:
        """Return the id inside for a host id, None if it is not mapped."""
        for inside, outside, count in self.ranges:
            if outside <= number < outside + count:
                return inside + number - outside
        return None

    def table(self) -> str:
        """Return the lines for uid_map and gid_map."""
        return "".join("{} {} {}\n".format(*entry) for entry in self.ranges)


class IdMaps:
    """The maps of a namespace's users and groups.

    `keeps_unmapped` leaves host ids that are not mapped into the namespace unchanged. Otherwise
    they become the overflow id, which the namespace's own processes see.
    """

    __slots__ = ("groups", "keeps_unmapped", "users")

    def __init__(self, users: IdMap, groups: IdMap, *, keeps_unmapped: bool = False) -> None:
        self.users = users
        self.groups = groups
        self.keeps_unmapped = keeps_unmapped

    def __eq__(self, other: object) -> bool:
        """Return whether the maps are the same."""
        return isinstance(other, IdMaps) and self.text() == other.text()

    def __hash__(self) -> int:
        """Hash the maps."""
        return hash(self.text())

    @property
    def root(self) -> tuple[int, int]:
        """The host ids of the namespace's root. Errors: NotMapped."""
        return self.users.to_host(0), self.groups.to_host(0)

    def to_host(self, uid: int, gid: int) -> tuple[int, int]:
        """Return the host ids of an owner. Errors: NotMapped."""
        return self.users.to_host(uid), self.groups.to_host(gid)

    def to_container(self, uid: int, gid: int) -> tuple[int, int]:
        """Return an owner's ids inside the namespace."""
        return self._to_container(self.users, uid), self._to_container(self.groups, gid)

    def keeping_unmapped(self) -> IdMaps:
        """Return the same maps with `keeps_unmapped`."""
        return IdMaps(self.users, self.groups, keeps_unmapped=True)

    def text(self) -> str:
        """Return the maps as one argument, for a command line."""
        parts = [
            ",".join("{}:{}:{}".format(*entry) for entry in id_map.ranges)
            for id_map in (self.users, self.groups)
        ]
        return ";".join([*parts, "keep" if self.keeps_unmapped else ""])

    @classmethod
    def from_text(cls, text: str) -> IdMaps | None:
        """Parse the result of `text`; return None for ""."""
        if not text:
            return None
        users, groups, keep = text.split(";")
        return cls(_parse_map(users), _parse_map(groups), keeps_unmapped=bool(keep))

    def _to_container(self, id_map: IdMap, number: int) -> int:
        mapped = id_map.to_container(number)
        if mapped is not None:
            return mapped
        return number if self.keeps_unmapped else OVERFLOW_ID


def _parse_map(text: str) -> IdMap:
    ranges = []
    for entry in filter(None, text.split(",")):
        inside, outside, count = entry.split(":")
        ranges.append((int(inside), int(outside), int(count)))
    return IdMap(tuple(ranges))

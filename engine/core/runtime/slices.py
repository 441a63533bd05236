"""Paths of systemd's slices in the cgroup hierarchy.

Source:  systemd.slice(5): dashes separate the levels of the hierarchy; `-.slice` is the root.
"""

from __future__ import annotations

from api.errors import InvalidArgument

_SUFFIX = ".slice"


class SliceNotActive(InvalidArgument):
    """systemd has not created the slice, so a cgroup at its path would have no limits."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"cgroup-parent: the slice {name} is not active, so its limits would not apply: "
            f"start it (systemctl start {name}), also at boot, or choose another slice"
        )


def is_slice(parent: str) -> bool:
    """Return whether a cgroup parent is a systemd slice name rather than a path."""
    return parent.endswith(_SUFFIX) and "/" not in parent


def slice_path(name: str) -> str:
    """Return the path of a slice: /a.slice/a-b.slice for a-b.slice. Errors: InvalidArgument."""
    if name == f"-{_SUFFIX}":
        return "/"
    parts = name.removesuffix(_SUFFIX).split("-")
    if not all(parts):
        raise InvalidArgument(f"cgroup-parent: {name} is not a valid name of a slice")
    levels = ("-".join(parts[:count]) for count in range(1, len(parts) + 1))
    return "".join(f"/{level}{_SUFFIX}" for level in levels)

"""Any stack of layers mounts as the OCI image specification says, in any entry order."""

from __future__ import annotations

import stat
import tarfile
import tempfile
from pathlib import Path

from hypothesis import HealthCheck, assume, example, given, settings
from hypothesis import strategies as st

from tests.integration.node.layers import LayerStack, entry, make_tar
from tests.support.examples import scaled
from tests.support.waiting import wait_until

PATHS = ("a", "b", "a/c", "a/b", "a/c/d", "b/c", "b/c/d/e")
IMPLICIT_MODE = 0o755
# A step adds a directory with a mode (d), a file (f), a whiteout (w) or an opaque marker (o).
STEPS = st.tuples(st.sampled_from("dfwo"), st.sampled_from(PATHS), st.sampled_from([0o700, 0o1777]))
Step = tuple[str, str, int]
Listing = dict[str, int | None]  # the mode of a directory, None for a file


def ancestors(path: str) -> list[str]:
    """Return the ancestor directories of a path."""
    parts = path.split("/")
    return ["/".join(parts[:count]) for count in range(1, len(parts))]


def apply_layer(lower: Listing, steps: list[Step]) -> Listing:
    """Model a layer applied to `lower`. Mode -1 marks a directory that the layer omits."""
    upper: Listing = {}
    deleted, opaque = set(), set()
    for kind, path, mode in steps:
        needed = [*ancestors(path), path] if kind == "o" else ancestors(path)
        assume(all(upper.get(parent, 0) is not None for parent in needed))  # else it is refused
        upper.update({parent: -1 for parent in needed if parent not in upper})
        if kind == "d":
            if upper.get(path, 0) is None:  # the file has already replaced the lower directory
                opaque.add(path)
            upper[path] = mode
        elif kind == "f":
            upper = {name: upper[name] for name in upper if path not in {name, *ancestors(name)}}
            upper[path] = None
        elif kind == "w":
            deleted.add(path)
            upper.update({path: IMPLICIT_MODE} if upper.get(path) == -1 else {})
        else:
            opaque.add(path)
    files = {path for path, mode in upper.items() if mode is None}
    visible = {
        path: mode
        for path, mode in lower.items()
        if not {path, *ancestors(path)} & (deleted | files) and not {*ancestors(path)} & opaque
    }
    merged = {
        path: visible.get(path) or IMPLICIT_MODE if mode == -1 else mode
        for path, mode in upper.items()
    }
    return {**visible, **merged}


def make_layer_tar(steps: list[Step]) -> bytes:
    """Return the layer's tar."""
    members = []
    for kind, path, mode in steps:
        top, _, base = path.rpartition("/")
        names = {"w": f"{top}/.wh.{base}", "o": f"{path}/.wh..wh..opq"}
        type_ = tarfile.DIRTYPE if kind == "d" else tarfile.REGTYPE
        members.append(entry(names.get(kind, path), type_, mode=mode))
    return make_tar(*members)


def list_rootfs(root: Path) -> Listing:
    """List what a container sees, skipping whiteouts that hide nothing and have no file."""
    paths = [path for path in root.rglob("*") if path.exists() and path.name != ".dockerenv"]
    return {
        str(path.relative_to(root)): stat.S_IMODE(path.stat().st_mode) if path.is_dir() else None
        for path in paths
    }


@settings(max_examples=scaled(12), suppress_health_check=list(HealthCheck))
@example(
    base=[("f", "b/c", 0o700)],
    uppers=[[("w", "b/c", 0o700), ("f", "b", 0o700), ("d", "b", 0o700)]],
)
@example(base=[("f", "b/c", 0o700)], uppers=[[("f", "b", 0o700), ("d", "b", 0o700)]])
@example(
    base=[("f", "b/c/d/e", 0o700)],
    uppers=[[("o", "b/c", 0o700), ("f", "b", 0o700), ("d", "b", 0o700), ("d", "b/c", 0o700)]],
)
@given(
    base=st.lists(STEPS.filter(lambda step: step[0] in "df"), min_size=1, max_size=4),
    uppers=st.lists(st.lists(STEPS, min_size=1, max_size=5), min_size=1, max_size=2),
)
async def test_mounted_rootfs_matches_the_layer_model(
    base: list[Step], uppers: list[list[Step]]
) -> None:
    expected: Listing = {}
    for steps in (base, *uppers):
        expected = apply_layer(expected, steps)

    with tempfile.TemporaryDirectory(prefix="skep-layers-") as directory:
        stack = LayerStack(Path(directory))
        try:
            await stack.unpack(*map(make_layer_tar, (base, *uppers)))
            assert list_rootfs(await stack.mount_container()) == expected
        finally:
            await stack.store.remove("box")
            trash = stack.root / "trash"
            wait_until(lambda: not [*trash.iterdir()], "the trash to be empty")
            stack.store.close()

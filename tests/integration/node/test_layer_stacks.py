"""Any stack of layers shows what the OCI image specification says, whatever the entries' order."""

from __future__ import annotations

import stat
import tarfile
import tempfile
from pathlib import Path

from hypothesis import HealthCheck, assume, example, given, settings
from hypothesis import strategies as st

from tests.examples import scaled
from tests.integration.node.node import wait_until
from tests.integration.node.test_images_unpack import entry, make_tar
from tests.integration.node.test_implicit_directories import Stack

PATHS = ("a", "b", "a/c", "a/b", "a/c/d", "b/c", "b/c/d/e")
MADE = 0o755
# A directory with its mode, a file, a whiteout of the path, an opaque mark in it.
STEPS = st.tuples(st.sampled_from("dfwo"), st.sampled_from(PATHS), st.sampled_from([0o700, 0o1777]))
Step = tuple[str, str, int]
Seen = dict[str, int | None]  # the mode of a directory, None for a file


def above(path: str) -> list[str]:
    """Return the directories above a path."""
    parts = path.split("/")
    return ["/".join(parts[:count]) for count in range(1, len(parts))]


def applied(lower: Seen, steps: list[Step]) -> Seen:
    """Return what is to be seen when a layer lies on others; -1 is a directory it does not list."""
    own: Seen = {}
    gone, emptied = set(), set()
    for kind, path, mode in steps:
        needed = [*above(path), path] if kind == "o" else above(path)
        assume(all(own.get(each, 0) is not None for each in needed))  # else it is refused
        own.update({each: -1 for each in needed if each not in own})
        if kind == "d":
            if own.get(path, 0) is None:  # the file has already replaced the lower directory
                emptied.add(path)
            own[path] = mode
        elif kind == "f":
            own = {each: own[each] for each in own if path not in {each, *above(each)}}
            own[path] = None
        elif kind == "w":
            gone.add(path)
            own.update({path: MADE} if own.get(path) == -1 else {})
        else:
            emptied.add(path)
    files = {path for path, mode in own.items() if mode is None}
    kept = {
        path: mode
        for path, mode in lower.items()
        if not {path, *above(path)} & (gone | files) and not {*above(path)} & emptied
    }
    found = {path: kept.get(path) or MADE if mode == -1 else mode for path, mode in own.items()}
    return {**kept, **found}


def packed_steps(steps: list[Step]) -> bytes:
    """Return the layer's tar."""
    members = []
    for kind, path, mode in steps:
        top, _, base = path.rpartition("/")
        names = {"w": f"{top}/.wh.{base}", "o": f"{path}/.wh..wh..opq"}
        type_ = tarfile.DIRTYPE if kind == "d" else tarfile.REGTYPE
        members.append(entry(names.get(kind, path), type_, mode=mode))
    return make_tar(*members)


def seen(root: Path) -> Seen:
    """Return what a container sees; a whiteout that hides nothing is a name without a file."""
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
async def test_a_container_sees_what_its_layers_say(
    base: list[Step], uppers: list[list[Step]]
) -> None:
    expected: Seen = {}
    for steps in (base, *uppers):
        expected = applied(expected, steps)

    with tempfile.TemporaryDirectory(prefix="skep-layers-") as place:
        stack = Stack(Path(place))
        try:
            await stack.unpack(*map(packed_steps, (base, *uppers)))
            assert expected == seen(await stack.container())
        finally:
            await stack.store.remove("box")
            trash = stack.root / "trash"
            wait_until(lambda: not [*trash.iterdir()], "the trash to be empty")
            stack.store.close()

"""The tar parser, tested against Python's tarfile and against random bytes."""

from __future__ import annotations

import contextlib
import io
import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.source import StreamSource

NAME = st.text(st.characters(codec="utf-8", exclude_characters="\0/"), min_size=1)
PATHS = st.lists(NAME, min_size=1, max_size=40).map("/".join)
FORMS = st.sampled_from([tarfile.PAX_FORMAT, tarfile.GNU_FORMAT])


def parsed(content: bytes) -> list[tuple[bytes, int, int, bytes]]:
    """Return name, owner, whole mtime and data of each file."""
    source = StreamSource(iter([content]))
    return [
        (entry.name, entry.uid, entry.mtime_ns // 10**9, source.read(entry.size))
        for entry in tar.entries(source)
    ]


@pytest.mark.slow
@given(
    files=st.lists(
        st.tuples(PATHS, st.integers(0, 2**32 - 2), st.integers(0, 2**34), st.binary()), max_size=5
    ),
    form=FORMS,
)
def test_tarfile_output_is_parsed(files: list[tuple[str, int, int, bytes]], form: int) -> None:
    """Long names, large numbers and any content work in PAX and GNU format."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=form) as archive:
        for name, uid, mtime, content in files:
            entry = tarfile.TarInfo(name)
            entry.uid, entry.mtime, entry.size = uid, mtime, len(content)
            archive.addfile(entry, io.BytesIO(content))

    entries = parsed(out.getvalue())

    assert [(name.encode(), *rest) for name, *rest in files] == entries


def test_last_file_may_lack_its_padding() -> None:
    """The Docker CLI sends such a context for `build -f` with a Dockerfile outside of it."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        entry = tarfile.TarInfo("a")
        entry.size = 3
        archive.addfile(entry, io.BytesIO(b"abc"))

    assert parsed(out.getvalue()[: 512 + 3]) == [(b"a", 0, 0, b"abc")]
    with pytest.raises(tar.TarError):
        parsed(out.getvalue()[: 512 + 2])


@given(noise=st.binary(max_size=3000), prefix=st.booleans())
def test_random_bytes_raise_only_tar_error(noise: bytes, prefix: bool) -> None:
    out = io.BytesIO()
    if prefix:
        with tarfile.open(fileobj=out, mode="w", format=tarfile.PAX_FORMAT) as archive:
            archive.addfile(tarfile.TarInfo("n" * 200))
    content = out.getvalue()[:1536] + noise
    with contextlib.suppress(tar.TarError):
        parsed(content)

"""No Dockerfile or ignore file crashes the builder or exhausts memory; errors name the limit."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bench.fuzz.targets.builds import (
    DOCKERFILE_WORDS,
    IGNORE_WORDS,
    match_ignore_file,
    plan_dockerfile,
)
from skep.api.errors import InvalidArgument

BOUND_BYTES = 100_000_000
LARGE = b"FROM a AS s\nENV A=0123456789abcdef\n" + b"ENV A=$A$A\n" * 16
EXPANDS = "expands to more than 40 MiB"


def peak_bytes(work: Callable[[], object]) -> int:
    """Return the peak memory that a function allocates."""
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("source", "message"),
    [
        pytest.param(LARGE + b"ENV B=$A\n" * 200, EXPANDS, id="variables"),
        pytest.param(LARGE + b"RUN a\n" * 200, EXPANDS, id="environment of commands"),
        pytest.param(LARGE + b"ENV B=${A//?/$A}", EXPANDS, id="replacement"),
        pytest.param(LARGE + b"RUN " + b"$A" * 1000, EXPANDS, id="step name"),
        pytest.param(LARGE + b"COPY <<E /\n$A\nE\n" * 200, EXPANDS, id="here-documents"),
        pytest.param(LARGE + b"FROM s AS s\n" * 200, EXPANDS, id="stages"),
        pytest.param(b"FROM a\n" + b"EXPOSE 1-65535\n" * 30, EXPANDS, id="port ranges"),
        pytest.param(b"FROM a\nEXPOSE" + b" 1-65535" * 900, "more than 131070 ports", id="ports"),
        pytest.param(b"FROM a\nENV" + b" a=b" * 500_000, "more than 100000 words", id="words"),
        pytest.param("#\N{HONEYBEE}".encode() + b"a" * (5 << 20), "4 MiB with", id="wide text"),
    ],
)
def test_dockerfile_past_a_limit_is_refused_within_the_memory_bound(
    source: bytes, message: str
) -> None:
    def expect_rejection() -> None:
        with pytest.raises(InvalidArgument, match=message):
            plan_dockerfile(source)

    assert peak_bytes(expect_rejection) < BOUND_BYTES


def test_largest_here_document_is_planned_within_the_memory_bound() -> None:
    source = b"FROM a\nCOPY <<E /\n" + (b"\x01" * 1023 + b"\n") * 16_000 + b"E\n"

    assert peak_bytes(lambda: plan_dockerfile(source)) < BOUND_BYTES


@pytest.mark.parametrize(
    ("content", "message"),
    [
        pytest.param(b"\n" * (2 << 20), "larger than 512 KiB", id="size"),
        pytest.param(b"a\n" * 20_001, "more than 20000 path patterns", id="patterns"),
        pytest.param(b"a\n!a\n" * 2501, "more than 2500 path patterns", id="exceptions"),
        pytest.param(b"????\n" * 10_000, "more than 30000 wildcards", id="wildcards"),
        pytest.param(b"a" * 5000, "longer than 4096", id="length"),
    ],
)
def test_ignore_file_past_a_limit_is_refused(content: bytes, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        match_ignore_file(content)


@pytest.mark.slow
@given(st.lists(st.sampled_from(DOCKERFILE_WORDS), max_size=12), st.sampled_from([1, 2, 40]))
def test_any_dockerfile_is_planned_or_refused(words: list[bytes], count: int) -> None:
    def attempt() -> None:
        with suppress(InvalidArgument):
            plan_dockerfile(LARGE + b"".join(words) * count)

    assert peak_bytes(attempt) < BOUND_BYTES


@given(st.lists(st.sampled_from(IGNORE_WORDS)).map(b"".join) | st.binary())
def test_any_ignore_file_is_compiled_or_refused(content: bytes) -> None:
    with suppress(InvalidArgument):
        match_ignore_file(content)

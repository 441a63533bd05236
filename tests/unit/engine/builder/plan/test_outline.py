"""`docker build --call`: the answers are those that BuildKit gives for the same file."""

from __future__ import annotations

import msgspec
import pytest

from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.outline import build_outline, list_targets
from engine.builder.plan.steps import MissingImages
from tests.unit.engine.builder.plan.plans import MACHINE

FILE = b"""# V is the version
ARG V=1
ARG U=2
ARG NOT=used
# build compiles it
FROM scratch AS build
ARG V
# W tells what
ARG W=w$V
ARG TARGETARCH
RUN --mount=type=secret,id=s,required --mount=type=ssh --mount=type=secret,id=t,target=/x true
# final is the end
FROM --platform=linux/$U build AS final
ARG Z
"""


def test_targets_are_listed_with_their_comments():
    answer = list_targets(parse_dockerfile(FILE))

    assert answer.text == (
        "TARGET          DESCRIPTION\nbuild           compiles it\nfinal (default) is the end\n"
    )
    first, last = msgspec.json.decode(answer.json)["targets"]
    assert first == {
        "name": "build",
        "description": "compiles it",
        "base": "scratch",
        "location": {"ranges": [{"start": {"line": 6}, "end": {"line": 6}}]},
    }
    assert (last["default"], last["platform"]) == (True, "linux/$U")


def test_outline_lists_what_a_target_takes():
    options = BuildOptions(build_args={"U": "arm64"})

    answer = build_outline(parse_dockerfile(FILE), options, {}, MACHINE)

    assert not isinstance(answer, MissingImages)
    assert answer.text.splitlines() == [
        "TARGET:      final",
        "DESCRIPTION: is the end",
        "",
        "BUILD ARG   VALUE   DESCRIPTION",
        "V           1       is the version",
        "U           arm64   ",
        "W           w1      tells what",
        "Z                   ",
        "",
        "SECRET   REQUIRED",
        "s        true",
        "t        ",
        "",
        "SSH       REQUIRED",
        "default   ",
    ]
    found = msgspec.json.decode(answer.json)
    assert found["secrets"][0]["required"] is True
    assert found["args"][0]["location"]["ranges"][0]["start"] == {"line": 2}


def test_outline_needs_the_images_of_the_target():
    answer = build_outline(parse_dockerfile(b"FROM base\n"), BuildOptions(), {}, MACHINE)

    assert isinstance(answer, MissingImages)
    assert [each.reference for each in answer.requests] == ["docker.io/library/base:latest"]


@pytest.mark.parametrize("text", [b"FROM scratch\n", b"ARG X=$Y\nFROM scratch\n"])
def test_a_file_without_parameters_has_an_empty_outline(text: bytes):
    answer = build_outline(parse_dockerfile(text), BuildOptions(), {}, MACHINE)

    assert not isinstance(answer, MissingImages)
    assert answer.text == ""
    assert list(msgspec.json.decode(answer.json)) == ["sources"]

"""`docker build --call`: the results match BuildKit's for the same Dockerfile."""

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
    result = list_targets(parse_dockerfile(FILE))

    assert result.text == (
        "TARGET          DESCRIPTION\nbuild           compiles it\nfinal (default) is the end\n"
    )
    first, last = msgspec.json.decode(result.json)["targets"]
    assert first == {
        "name": "build",
        "description": "compiles it",
        "base": "scratch",
        "location": {"ranges": [{"start": {"line": 6}, "end": {"line": 6}}]},
    }
    assert (last["default"], last["platform"]) == (True, "linux/$U")


def test_outline_lists_build_args_secrets_and_ssh_agents():
    options = BuildOptions(build_args={"U": "arm64"})

    result = build_outline(parse_dockerfile(FILE), options, {}, MACHINE)

    assert not isinstance(result, MissingImages)
    assert result.text.splitlines() == [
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
    document = msgspec.json.decode(result.json)
    assert document["secrets"][0]["required"] is True
    assert document["args"][0]["location"]["ranges"][0]["start"] == {"line": 2}


def test_outline_needs_the_images_of_the_target():
    result = build_outline(parse_dockerfile(b"FROM base\n"), BuildOptions(), {}, MACHINE)

    assert isinstance(result, MissingImages)
    assert [request.reference for request in result.requests] == ["docker.io/library/base:latest"]


@pytest.mark.parametrize("text", [b"FROM scratch\n", b"ARG X=$Y\nFROM scratch\n"])
def test_a_file_without_parameters_has_an_empty_outline(text: bytes):
    result = build_outline(parse_dockerfile(text), BuildOptions(), {}, MACHINE)

    assert not isinstance(result, MissingImages)
    assert result.text == ""
    assert list(msgspec.json.decode(result.json)) == ["sources"]

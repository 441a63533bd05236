"""What clients send as pairs of text becomes a request, or an error that says which pair is bad."""

from __future__ import annotations

import pytest

from api.errors import Forbidden, InvalidArgument, SkepError, Unsupported
from engine.builder.buildkit.frontend_attributes import Asked, read_attributes
from engine.builder.plan.options import BuildOptions, StepLimits
from engine.builder.requests import BuildRequest, CacheEntry
from engine.core.images.manifest import Platform

MACHINE = Platform(os="linux", architecture="amd64")
ARM = Platform(os="linux", architecture="arm", variant="v7")
HOST = "network.host"


def read(attributes: dict[str, str], frontend: str = "dockerfile.v0", granted: str = "") -> Asked:
    """Read attributes as those of a build named r."""
    return read_attributes("r", frontend, attributes, granted.split(), MACHINE)


def test_plain_build() -> None:
    attributes = {"filename": "Dockerfile"}

    request = BuildRequest(ref="r", frontend="dockerfile.v0", attributes=attributes)
    assert Asked(request=request) == read(attributes)


def test_attestations_are_for_builds_not_for_questions() -> None:
    asked = {"attest:sbom": "generator=mine", "attest:provenance": "mode=max"}

    assert "mine" == read(asked).request.options.sbom_generator
    assert "" == read({**asked, "requestid": "frontend.lint"}).request.options.sbom_generator


def test_all_options_arrive() -> None:
    asked = read(
        {
            "target": "app",
            "build-arg:V": "a=b",
            "build-arg:BUILDKIT_SANDBOX_HOSTNAME": "box",
            "label:com.x": "y",
            "platform": "linux/amd64,linux/arm/v7",
            "no-cache": "",
            "image-resolve-mode": "pull",
            "context:base": "docker-image://busybox",
            "add-hosts": "a=10.0.0.1,b=::1",
            "force-network-mode": "host",
            "shm-size": "1048576",
            "memory": "5",
            "ulimit": "nofile=10:20,nproc=3",
            "cgroup-parent": "/x",
            "vcs:revision": "means nothing here",
        },
        granted=HOST,
    )

    assert asked.request.options == BuildOptions(
        target="app",
        build_args={"V": "a=b", "BUILDKIT_SANDBOX_HOSTNAME": "box"},
        labels={"com.x": "y"},
        platforms=(MACHINE, ARM),
        no_cache=(),
        pull=True,
        named_contexts={"base": "docker-image://busybox"},
        add_hosts=(("a", "10.0.0.1"), ("b", "::1")),
        network="host",
        allow_host_network=True,
        hostname="box",
        limits=StepLimits(
            shm_bytes=1 << 20,
            memory_bytes=5,
            cgroup_parent="/x",
            ulimits=(("nofile", 10, 20), ("nproc", 3, 3)),
        ),
    )


def test_stages_built_without_cache_are_named() -> None:
    assert ("a", "b") == read({"no-cache": "a,b"}).request.options.no_cache


@pytest.mark.parametrize(
    ("attributes", "context", "folder", "upload"),
    [
        ({"context": "https://x/y.git"}, "https://x/y.git", "context", ""),
        ({"context": "https://x/y", "dockerfilekey": "d"}, "https://x/y", "d", ""),
        ({"context": "http://buildkit-session/id"}, "", "context", "/id"),
        ({}, "", "dockerfile", ""),
    ],
)
def test_context_and_the_place_of_the_dockerfile(
    attributes: dict[str, str], context: str, folder: str, upload: str
) -> None:
    asked = read(attributes)

    found = (asked.request.context, asked.request.dockerfile_dir, asked.upload)
    assert (context, folder, upload) == found


def test_cache_imports_in_both_forms() -> None:
    entry = CacheEntry(kind="registry", attributes={"ref": "a:1"})

    new = read({"cache-imports": '[{"Type":"registry","Attrs":{"ref":"a:1"}}]'})
    old = read({"cache-from": "a:1"})

    assert (entry,) == new.request.cache_from == old.request.cache_from


@pytest.mark.parametrize(
    "source",
    ["docker/dockerfile:1", "docker.io/docker/dockerfile:1.7-labs", "docker/dockerfile-upstream"],
)
def test_images_of_the_dockerfile_frontend_are_built_in(source: str) -> None:
    assert read({"source": source}, "gateway.v0")


@pytest.mark.parametrize(
    ("attributes", "frontend", "error"),
    [
        ({}, "gateway.v0", Unsupported),
        ({"source": "evil/docker/dockerfile"}, "gateway.v0", Unsupported),
        ({"source": "docker/dockerfilex"}, "gateway.v0", Unsupported),
        ({"frontend.caps": "moby.buildkit.frontend.new"}, "dockerfile.v0", Unsupported),
        ({"force-network-mode": "host"}, "dockerfile.v0", Forbidden),
        ({"platform": "a/b/c/d"}, "dockerfile.v0", InvalidArgument),
        ({"add-hosts": "a"}, "dockerfile.v0", InvalidArgument),
        ({"ulimit": "nofile=x"}, "dockerfile.v0", InvalidArgument),
        ({"shm-size": "64m"}, "dockerfile.v0", InvalidArgument),
        ({"cache-imports": "{"}, "dockerfile.v0", InvalidArgument),
    ],
)
def test_refused(attributes: dict[str, str], frontend: str, error: type[SkepError]) -> None:
    with pytest.raises(error):
        read(attributes, frontend)


def test_feature_that_clients_can_do_without_is_no_error() -> None:
    assert read({"frontend.caps": "moby.buildkit.frontend.new+forward"})

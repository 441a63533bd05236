"""Frontend attributes are parsed into a request, or rejected with an error that names them."""

from __future__ import annotations

import pytest

from engine.builder.buildkit.frontend_attributes import FrontendRequest, parse_frontend_request
from engine.builder.plan.options import BuildOptions, StepLimits
from engine.builder.requests import BuildRequest, CacheEntry
from skep.api.errors import Forbidden, InvalidArgument, SkepError, Unsupported
from skep.registry.core.manifest import OciPlatform

MACHINE = OciPlatform(os="linux", architecture="amd64")
ARM = OciPlatform(os="linux", architecture="arm", variant="v7")
HOST = "network.host"


def parse(
    attributes: dict[str, str], frontend: str = "dockerfile.v0", entitlements: str = ""
) -> FrontendRequest:
    """Parse the attributes of a build with the ref "r"."""
    return parse_frontend_request("r", frontend, attributes, entitlements.split(), MACHINE)


def test_plain_build() -> None:
    attributes = {"filename": "Dockerfile"}

    request = BuildRequest(ref="r", frontend="dockerfile.v0", attributes=attributes)
    assert parse(attributes) == FrontendRequest(request=request)


def test_subrequests_ignore_attestations() -> None:
    attributes = {"attest:sbom": "generator=mine", "attest:provenance": "mode=max"}

    assert parse(attributes).request.options.sbom_generator == "mine"
    assert parse({**attributes, "requestid": "frontend.lint"}).request.options.sbom_generator == ""


def test_all_options_are_parsed() -> None:
    parsed = parse(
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
        entitlements=HOST,
    )

    assert parsed.request.options == BuildOptions(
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


def test_no_cache_lists_stage_names() -> None:
    assert parse({"no-cache": "a,b"}).request.options.no_cache == ("a", "b")


@pytest.mark.parametrize(
    ("attributes", "context", "directory", "upload"),
    [
        ({"context": "https://x/y.git"}, "https://x/y.git", "context", ""),
        ({"context": "https://x/y", "dockerfilekey": "d"}, "https://x/y", "d", ""),
        ({"context": "http://buildkit-session/id"}, "", "context", "/id"),
        ({}, "", "dockerfile", ""),
    ],
)
def test_context_and_dockerfile_location(
    attributes: dict[str, str], context: str, directory: str, upload: str
) -> None:
    parsed = parse(attributes)

    actual = (parsed.request.context, parsed.request.dockerfile_dir, parsed.upload_path)
    assert (context, directory, upload) == actual


def test_cache_imports_and_legacy_cache_from_are_equivalent() -> None:
    entry = CacheEntry(kind="registry", attributes={"ref": "a:1"})

    new = parse({"cache-imports": '[{"Type":"registry","Attrs":{"ref":"a:1"}}]'})
    old = parse({"cache-from": "a:1"})

    assert (entry,) == new.request.cache_from == old.request.cache_from


@pytest.mark.parametrize(
    "source",
    ["docker/dockerfile:1", "docker.io/docker/dockerfile:1.7-labs", "docker/dockerfile-upstream"],
)
def test_dockerfile_frontend_images_use_the_builtin_frontend(source: str) -> None:
    assert parse({"source": source}, "gateway.v0")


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
def test_invalid_or_unsupported_attributes_are_rejected(
    attributes: dict[str, str], frontend: str, error: type[SkepError]
) -> None:
    with pytest.raises(error):
        parse(attributes, frontend)


def test_optional_frontend_capability_is_ignored() -> None:
    assert parse({"frontend.caps": "moby.buildkit.frontend.new+forward"})

"""Build an application's three images from its Dockerfile, and keep them in build/apps."""

import hashlib
import io
import json
import shutil
import tarfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node
from tests.integration.node.debian import REPOSITORY, lock_cache_entry, minimal_system
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.suite.namespaces import machine_network

CACHE = REPOSITORY / "build/apps"
BROKEN = "broken"
"""The Dockerfile's last stage, and its tag: the newer version with a fault."""

_AUTHORITIES = "/etc/registry-authorities.crt"
_UNUSED_FOLDERS = (
    "./var/lib/apt/lists/",
    "./usr/share/doc/",
    "./usr/share/locale/",
    "./usr/share/man/",
)
_BUILD_TIMEOUT_S = 3600
_INSTALL_PACKAGES = b"""#!/bin/sh -e
apt-get update -q
DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"
rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /usr/share/doc /usr/share/man/*/*
"""


def push_images(registry, folder, name, versions):
    """Push the images `name:VERSION` and `name:broken`."""
    with tarfile.open(build_images(folder, versions)) as archive:
        for image in json.load(archive.extractfile("manifest.json")):
            config = json.load(archive.extractfile(image["Config"]))["config"]
            layers = [archive.extractfile(path).read() for path in image["Layers"]]
            tag = image["RepoTags"][0].rpartition(":")[2]
            registry.push(name, tag, layers, config=config, gzip_level=None)


def build_images(folder, versions):
    """Return an archive of the images. They are built again when `folder`/image changes."""
    context = folder / "image"
    digest = hashlib.sha256(repr(versions).encode())
    for path in sorted(context.iterdir()):
        digest.update(path.name.encode() + path.read_bytes())
    archive = CACHE / folder.name / f"{digest.hexdigest()[:12]}.tar"
    with lock_cache_entry(f"app-{folder.name}"):
        if not archive.exists():
            archive.parent.mkdir(parents=True, exist_ok=True)
            for outdated in archive.parent.glob("*.tar"):
                outdated.unlink()
            _build(context, versions, archive)
    return archive


def _build(context, versions, archive):
    stages = {version: ("release", version) for version in versions}
    stages[BROKEN] = (BROKEN, versions[-1])
    with _run_builder() as node:
        for tag, (stage, version) in stages.items():
            flags = ("--network=host", f"--target={stage}", f"--build-arg=VERSION={version}")
            node.docker(
                "build", *flags, f"--tag=app:{tag}", str(context),
                environment={"DOCKER_BUILDKIT": "0"}, timeout_s=_BUILD_TIMEOUT_S,
            )  # fmt: skip
        tags = (f"app:{tag}" for tag in stages)
        node.docker("save", f"--output={archive}.part", *tags, timeout_s=_BUILD_TIMEOUT_S)
    Path(f"{archive}.part").rename(archive)


@contextmanager
def _run_builder():
    """Yield a node that has the base images, and reaches the package registries."""
    old, new = _make_debian("debian:12", "bookworm"), _make_debian("debian:13", "trixie")
    bases = docker_archive([old, new, _add_micromamba(new)])
    node = new_node("--bridge=none", "--iptables=false", "--ip-forward=false")
    node.may_fork = False  # a fork would stay in this worker's network
    try:
        with machine_network():
            node.start()
        node.docker("load", stdin=bases, timeout_s=_BUILD_TIMEOUT_S)
        yield node
    finally:
        node.destroy()


def _make_debian(tag, release):
    """Return a minimal Debian, which trusts the same CAs as this machine."""
    files = [
        ImageFile(_AUTHORITIES[1:], Path("/etc/ssl/certs/ca-certificates.crt").read_bytes(), 0o644),
        ImageFile("etc/dpkg/dpkg.cfg.d/unsafe-io", b"force-unsafe-io\n", 0o644),
        ImageFile("usr/sbin/policy-rc.d", b"#!/bin/sh\nexit 101\n"),  # packages start no server
        ImageFile("usr/local/bin/install-packages", _INSTALL_PACKAGES),
    ]
    names = (
        "SSL_CERT_FILE",
        "CURL_CA_BUNDLE",
        "PIP_CERT",
        "NODE_EXTRA_CA_CERTS",
        "MAMBA_SSL_VERIFY",
    )
    variables = [f"{name}={_AUTHORITIES}" for name in names]
    variables.append("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
    layers = [_slim(minimal_system(release, "ca-certificates")), make_layer(files)]
    return ImageSpec([tag], layers, {"Cmd": ["bash"], "Env": variables})


def _slim(system):
    """Return a system's tar without the files that no server reads, which are half of it."""
    buffer = io.BytesIO()
    with tarfile.open(system) as source, tarfile.open(fileobj=buffer, mode="w") as target:
        for member in source:
            if member.isdir() or not member.name.startswith(_UNUSED_FOLDERS):
                target.addfile(member, source.extractfile(member) if member.isfile() else None)
    return buffer.getvalue()


def _add_micromamba(debian):
    """Return the image `micromamba`, which installs programs from conda-forge."""
    program = Path(shutil.which("micromamba") or pytest.skip("needs micromamba"))
    layer = make_layer([ImageFile("usr/local/bin/micromamba", program.read_bytes())])
    return ImageSpec(["micromamba:latest"], [*debian.layers, layer], debian.config)

"""Stand-ins for the base images of real projects, built from busybox and fake tools."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.integration.node.images import (
    BUSYBOX,
    PASSWD,
    ImageFile,
    ImageSpec,
    docker_archive,
    make_layer,
)

_TOOLS = """
    apt-get apk pip uv npm yarn go cargo bundle mvn xx-go
    groupadd addgroup useradd adduser install gosu
"""
_APPLETS = """
    [ awk basename cat chmod chown cp cut date dd dirname du echo env expr false find grep gunzip
    gzip head hostname id ln ls mkdir mkfifo mktemp mount mv od paste printf ps pwd readlink
    realpath rm rmdir sed seq setpriv sh sha256sum sleep sort stat su sync tail tar tee test touch
    tr true truncate uname uniq wc which whoami xargs
"""
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# cap_net_bind_service, encoded as an extended attribute
_BIND_LOW_PORTS = "\1\0\0\2\0\4\0\0" + "\0" * 12
_CONFIGS: Mapping[str, Mapping[str, Any]] = {
    "alpine:3": {"Cmd": ["/bin/sh"]},
    "debian:12": {"Cmd": ["bash"]},
    "golang:1": {
        "Env": [f"PATH=/go/bin:/usr/local/go/bin:{_PATH}", "GOPATH=/go"],
        "WorkingDir": "/go",
    },
    "node:20": {
        "Env": [f"PATH={_PATH}", "NODE_VERSION=20.1.0"],
        "Entrypoint": ["docker-entrypoint.sh"],
        "Cmd": ["node"],
    },
    "python:3": {"Env": [f"PATH=/usr/local/bin:{_PATH}", "LANG=C.UTF-8"], "Cmd": ["python3"]},
    "openjdk:21": {"Env": [f"PATH={_PATH}", "JAVA_HOME=/opt/java"], "Labels": {"base": "java"}},
    "php:8": {
        "Env": [f"PATH={_PATH}", "PHP_INI_DIR=/usr/local/etc/php"],
        "ExposedPorts": {"80/tcp": {}},
        "StopSignal": "SIGWINCH",
        "WorkingDir": "/var/www/html",
        "Volumes": {"/var/www": {}},
    },
    "node:onbuild": {
        "WorkingDir": "/usr/src/app",
        "OnBuild": [
            "ARG NODE_ENV",
            "ENV NODE_ENV $NODE_ENV",
            "COPY package.json /usr/src/app/",
            "RUN npm install && npm run build",
            "COPY . /usr/src/app",
        ],
    },
}


def base_images() -> bytes:
    """Return an archive of all base images, for `docker load`."""
    layers = [_system_layer(), _tool_layer()]
    images = [
        ImageSpec([name], layers, {"Env": [f"PATH={_PATH}"], **config})
        for name, config in _CONFIGS.items()
    ]
    return docker_archive([*images, ImageSpec(["caddy:2"], [*layers, _file_capability_layer()])])


def _system_layer() -> bytes:
    files = [ImageFile("bin/busybox", BUSYBOX.read_bytes())]
    files += [ImageFile(f"bin/{name}", "busybox") for name in _APPLETS.split()]
    files += [
        ImageFile("bin/bash", b'#!/bin/sh\nexec /bin/sh "$@"\n'),
        ImageFile("etc/passwd", PASSWD, 0o644),
        ImageFile("etc/group", b"root:x:0:\nwww:x:33:\n", 0o644),
        ImageFile("etc/os-release", b"ID=debian\n", 0o644),
    ]
    directories = (
        "bin dev etc home proc root sys tmp usr usr/bin usr/lib usr/local usr/local/bin var"
    )
    return make_layer(files, directories=directories.split())


def _tool_layer() -> bytes:
    script = (Path(__file__).parent / "tools.sh").read_bytes()
    files = [ImageFile("usr/lib/tools.sh", script)]
    files += [ImageFile(f"usr/bin/{name}", "../lib/tools.sh") for name in _TOOLS.split()]
    return make_layer(files, directories=("usr", "usr/bin", "usr/lib"))


def _file_capability_layer() -> bytes:
    """Return a layer with a binary that has a file capability."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as tar:
        entry = tarfile.TarInfo("usr/bin/caddy")
        entry.mode = 0o755
        entry.pax_headers = {"SCHILY.xattr.security.capability": _BIND_LOW_PORTS}
        tar.addfile(entry)
    return buffer.getvalue()

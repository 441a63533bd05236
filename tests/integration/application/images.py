"""The images of the shop, and stand-ins for the public images that it needs."""

import shutil
from functools import cache
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.databases.official import TAGS, make_image
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.program_layers import copy_programs, find_program, find_system_python
from tests.manual.pages import ROOT

_SHOP = ROOT / "examples/shop/shop.py"
# There is no package server, so the image already has the one package that the shop installs.
_APK = b"""#!/bin/sh
test "$*" = "add --no-cache postgresql-client" && psql --version
"""
_LIST_MODULES = """
import sys, shop, encodings.idna
for module in [*sys.modules.values()]:
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")
"""


def push_databases(registry):
    """Push `postgres:18` and `redis:8`."""
    for name, tag in (("postgres", "18"), ("redis", "8")):
        image = make_image(f"{name}:{tag}")
        registry.push(name, tag, image.layers, config=image.config, gzip_level=None)


@cache
def make_curl_layer():
    """Return a layer with curl, which unlike BusyBox can ask a unix socket."""
    return copy_programs([Path(shutil.which("curl"))], [])


def save_hub_images():
    """Return an archive of stand-ins for the images that examples/shop takes from Docker Hub."""
    return docker_archive(make_hub_images())


def make_hub_images():
    """Return stand-ins for the images that examples/shop takes from Docker Hub."""
    links = [
        ImageFile("bin/python3", str(find_system_python()[0])),
        ImageFile("usr/bin/env", "/bin/busybox"),
        ImageFile("bin/apk", _APK),
    ]
    python = ImageSpec(
        ["python:3.15-alpine"],
        [busybox_layer(), _make_python_layer(), make_layer(links)],
        {"Env": ["PATH=/usr/local/bin:/bin"]},
    )
    return [python, make_image("postgres:17"), make_image("redis:8")]


def save_gunicorn():
    """Return an archive of `python:3-slim`, in which gunicorn and psycopg2 are installed."""
    script, (python, library) = find_program("gunicorn", "gunicorn"), find_system_python()
    packages = script.parents[1]
    unused = ("test", "site-packages", "config-", "idlelib", "sitecustomize", "lib-dynload")
    files = [path for path in library.iterdir() if not path.name.startswith(unused)]
    files += [*library.glob("lib-dynload/*"), packages, *packages.glob("psycopg2/*.so")]
    program = b"#!/bin/python3\nfrom gunicorn.app.wsgiapp import run\nrun()\n"
    links = [ImageFile("bin/python3", str(python)), ImageFile("bin/gunicorn", program)]
    layers = [busybox_layer(), copy_programs([python], files), make_layer(links)]
    config = {"Env": ["PATH=/bin", f"PYTHONPATH={packages}"]}
    return docker_archive([ImageSpec(["python:3-slim"], layers, config)])


def save_database(name):
    """Return an archive of the stand-in for `postgres:18`, or the first one for `postgres`."""
    if name == "sqlite":
        return docker_archive([_make_sqlite()])
    return docker_archive([make_image(next(tag for tag in TAGS if tag.startswith(name)))])


def _make_sqlite():
    """Return an application that keeps its database open, so that rows stay in the log."""
    layers = [busybox_layer(), copy_programs([Path(shutil.which("sqlite3"))])]
    statements = "PRAGMA journal_mode=WAL; PRAGMA schema_version;"
    script = f"(echo '{statements}'; sleep 1000) | sqlite3 -cmd '.timeout 30000' /data/app.db"
    return ImageSpec(["app:1"], layers, {"Cmd": ["sh", "-c", script], "StopSignal": "SIGKILL"})


def push_shop(registry, version):
    """Push `shop:VERSION`."""
    config = {"Cmd": ["shop", "web"], "Env": ["PATH=/bin", f"VERSION={version}"]}
    python, _ = find_system_python()
    program = ImageFile("bin/shop", f"#!{python} -IS\n".encode() + _SHOP.read_bytes())
    layers = [busybox_layer(), _make_python_layer(), make_layer([program])]
    registry.push("shop", version, layers, config=config, gzip_level=None)


@cache
def _make_python_layer():
    """Return Python with the modules that the shop imports, and psql."""
    python, library = find_system_python()
    script = f"import sys; sys.path.append({str(_SHOP.parent)!r})\n{_LIST_MODULES}"
    modules = map(Path, run(str(python), "-ISB", "-c", script).split())
    files = [path for path in modules if path.exists() and _SHOP.parent not in path.parents]
    # Python finds its library by this file, and by the folder of compiled modules.
    files += [library / "os.py", *list(library.glob("lib-dynload/*"))[:1]]
    return copy_programs([python, find_program("postgresql", "psql")], files)

"""Stand-ins for a member's two base images, with which its build needs no network."""

from dataclasses import replace
from functools import cache

from tests.integration.databases.official import make_image
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.program_layers import copy_programs, find_system_python
from tests.manual.pages import ROOT
from tests.support.programs import require_program

CONTEXT = ROOT / "skep/postgres_member"
_UNUSED = ("test", "site-packages", "config-", "idlelib", "sitecustomize", "lib2to3", "ensurepip")
_UNUSED += ("tkinter", "distutils", "pydoc_data", "turtle", "unittest")


def save_member_bases():
    """Return an archive of `make_member_bases`."""
    return docker_archive(make_member_bases())


@cache
def make_member_bases():
    """Return `postgres:17` with Patroni installed, and etcd's image."""
    return [add_patroni(make_image("postgres:17")), make_etcd()]


def add_patroni(postgres):
    """Return a stand-in for PostgreSQL's image, with Patroni installed."""
    return replace(postgres, layers=[*postgres.layers, *_make_patroni_layers()])


def make_etcd():
    """Return an image with Debian's etcd, under the name that the Dockerfile uses."""
    name = (CONTEXT / "Dockerfile").read_text().partition("ARG ETCD=")[2].split()[0]
    program = ImageFile("usr/local/bin/etcd", require_program("etcd", "patroni").read_bytes())
    return ImageSpec([name], [make_layer([program])])


def find_libraries():
    """Return the folder with Patroni and psycopg2."""
    return require_program("etcd", "patroni").resolve().parents[1] / "lib"


def _make_patroni_layers():
    (python, library), packages = find_system_python(), find_libraries()
    files = []
    for top, unused in ((library, _UNUSED), (packages, ("wcwidth", "tzdata", "click"))):
        for entry in top.iterdir():
            if not entry.name.startswith(unused):
                paths = (entry, *entry.rglob("*"))
                files += [path for path in paths if path.is_file() and ".opt-" not in path.name]
    links = [
        ImageFile("usr/bin/python3", str(python)),
        ImageFile("opt/skep-member/lib", str(packages)),
    ]
    return [copy_programs([python], files), make_layer(links)]

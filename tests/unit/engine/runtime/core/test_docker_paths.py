"""Bind mounts of Docker's data root."""

from pathlib import PurePosixPath

import pytest

from engine.runtime.core.docker_paths import redirect_mounts
from engine.runtime.core.mount_record import MountRecord


def redirect(source, root="/skep", **fields):
    mount = MountRecord(kind="bind", source=source, destination="/d", **fields)
    return redirect_mounts([mount], PurePosixPath(root), has_json_logs=True)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("/var/lib/docker", ["/skep", "/skep/docker/containers"]),
        ("/var/lib/docker/containers/a", ["/skep/docker/containers/a"]),
        ("/var/lib/docker/volumes/v/_data", ["/skep/volumes/v/_data"]),
        ("/var/lib/docker/volumes/../swarm", ["/var/lib/docker/volumes/../swarm"]),
        ("/var/lib/docker/my-files", ["/var/lib/docker/my-files"]),
        ("/var/lib/docker-plugins", ["/var/lib/docker-plugins"]),
    ],
)
def test_only_paths_with_a_counterpart_are_redirected(source, expected):
    assert [mount.source for mount in redirect(source)] == expected


def test_redirected_mounts_stay_read_only_and_create_nothing():
    mounts = redirect("/var/lib/docker", read_only=True, make_source=True, default_propagation=True)

    assert {(m.read_only, m.make_source, m.propagation) for m in mounts} == {
        (True, False, "rslave")
    }


def test_shared_mount_gets_no_submount():
    assert len(redirect("/var/lib/docker", propagation="rshared")) == 1


def test_data_root_inside_dockers_redirects_nothing():
    [mount] = redirect("/var/lib/docker/volumes", root="/var/lib/docker/skep")

    assert mount.source == "/var/lib/docker/volumes"

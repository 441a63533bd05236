"""The mounts that are relabelled."""

import pytest

from engine.containers.security.core.labels import get_relabel_mode, is_system_path
from engine.runtime.core.mount_record import MountRecord
from skep.api.types.containers import HostConfig

ROOTS = ["/data/skep"]


@pytest.mark.parametrize(
    "path", ["/", "/etc", "/etc/shadow", "/usr/lib/x", "/home/ann", "/data", "/data/skep/roots"]
)
def test_system_path_is_protected(path):
    assert is_system_path(path, ROOTS)


@pytest.mark.parametrize("path", ["/etc/nginx", "/home/ann/site", "/data/db", "/library"])
def test_application_path_is_not_protected(path):
    assert not is_system_path(path, ROOTS)


def test_mount_of_volumes_from_keeps_its_private_label():
    mount = MountRecord(kind="bind", source="/a", destination="/b", mode="ro,Z")

    assert get_relabel_mode(mount, HostConfig(Binds=["/a:/b/:ro,Z"])) == "Z"
    assert get_relabel_mode(mount, HostConfig(VolumesFrom=["other"])) == ""

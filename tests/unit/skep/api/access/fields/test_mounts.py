"""The entitlements of mounts, and the rules on a scope's host paths."""

import pytest

from skep.api.access.fields.mounts import (
    check_host_paths,
    list_mount_requirements,
    list_volume_requirements,
)
from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.containers import BindOptions, Mount, TmpfsOptions

SCOPE = AccessScope(Name="web", HostPaths=["/srv/web", "/etc/ssl:ro"])
HOST_PATHS = [Entitlement.HOST_PATHS]


def bind(source, **fields):
    return Mount(Type="bind", Source=source, Target="/data", **fields)


@pytest.mark.parametrize(
    ("mount", "entitlements"),
    [
        (bind("/srv/web"), []),
        (bind("/srv/web/"), []),
        (bind("/etc/ssl", ReadOnly=True), []),
        (bind("/etc/ssl"), HOST_PATHS),
        (
            bind("/etc/ssl", ReadOnly=True, BindOptions=BindOptions(ReadOnlyNonRecursive=True)),
            HOST_PATHS,
        ),
        (bind("/srv/web", BindOptions=BindOptions(Propagation="rshared")), HOST_PATHS),
        (bind("/srv/web/link"), HOST_PATHS),
        (bind("/srv/web/link/.."), HOST_PATHS),
        (bind("/srv/web2"), HOST_PATHS),
        (Mount(Type="tmpfs", Target="/t", TmpfsOptions=TmpfsOptions(Options=[["exec"]])), []),
        (
            Mount(
                Type="tmpfs", Target="/t", TmpfsOptions=TmpfsOptions(Options=[["size", "1,bind"]])
            ),
            HOST_PATHS,
        ),
        (Mount(Type="volume", Target="//dev/."), [Entitlement.SECURITY_OPTIONS]),
        (Mount(Type="volume", Target="/dev/shm"), []),
        (Mount(Type="cluster", Source="disk", Target="/data"), [None]),
    ],
)
def test_mount_requirements(mount, entitlements):
    assert [need.entitlement for need in list_mount_requirements(mount, SCOPE, "")] == entitlements


@pytest.mark.parametrize(
    ("options", "entitlements"),
    [
        ({}, []),
        ({"type": "tmpfs", "device": "tmpfs", "o": "size=1m,uid=1000"}, []),
        ({"type": "none", "device": "/srv/web", "o": "bind"}, []),
        ({"type": "none", "device": "/", "o": "rbind"}, HOST_PATHS),
        ({"type": "none", "device": "/etc/ssl", "o": "bind,ro"}, HOST_PATHS),
        ({"type": "none", "device": "/srv/web", "o": "bind,rshared"}, HOST_PATHS),
        ({"type": "tmpfs", "device": "/", "o": "size=1m,bind"}, HOST_PATHS),
        ({"type": "overlay", "device": "overlay", "o": "lowerdir=/etc:/root"}, HOST_PATHS),
        ({"type": "ext4", "device": "/dev/sda1"}, HOST_PATHS),
    ],
)
def test_volume_options_requirements(options, entitlements):
    requirements = list_volume_requirements("local", options, SCOPE, "")

    assert [need.entitlement for need in requirements] == entitlements


@pytest.mark.parametrize("path", ["/srv/web/uploads:ro", "srv", "/srv/../etc"])
def test_host_path_that_could_become_a_symbolic_link_is_invalid(path):
    with pytest.raises(InvalidArgument, match="the host path"):
        check_host_paths([SCOPE, AccessScope(Name="shop", HostPaths=[path])])


def test_host_path_is_no_pattern():
    with pytest.raises(InvalidArgument, match="list each path exactly"):
        check_host_paths([AccessScope(Name="shop", HostPaths=["/srv/*"])])


def test_host_path_may_be_below_a_read_only_one():
    check_host_paths([SCOPE, AccessScope(Name="shop", HostPaths=["/etc/ssl/private", "/srv/web"])])

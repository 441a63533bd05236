"""The defaults and the rejected keys of a rootless daemon."""

from pathlib import PurePath

import pytest

from agent.rootless.core.options import NeedsRoot, apply_rootless_defaults


def apply(values):
    return apply_rootless_defaults(values, data_root=PurePath("/data"), socket=PurePath("/s.sock"))


def test_empty_values_get_the_users_paths_instead_of_the_systems():
    values = apply({"hosts": [], "data-root": ""})
    assert (values["hosts"], values["data-root"]) == (["unix:///s.sock"], "/data")


def test_configured_paths_override_the_defaults():
    values = apply({"hosts": ["unix:///other.sock"], "data-root": "/big"})
    assert (values["hosts"], values["data-root"]) == (["unix:///other.sock"], "/big")


@pytest.mark.parametrize(
    "values",
    [
        {"live-restore": True},
        {"userland-proxy": False},
        {"exec-root": "/x"},
        {"userns-remap": "default"},
        {"hosts": ["tcp://127.0.0.1:2376"]},
        {"exec-opts": ["native.cgroupdriver=systemd"]},
    ],
)
def test_setting_that_cannot_work_is_rejected(values):
    with pytest.raises(NeedsRoot):
        apply(values)

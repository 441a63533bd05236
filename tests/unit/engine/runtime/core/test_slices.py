"""The cgroup paths of systemd slices."""

from __future__ import annotations

import pytest

from engine.runtime.core.kernel_features import KernelFeatures
from engine.runtime.core.oci_spec import cgroups_path
from engine.runtime.core.slices import choose_cgroup_driver, slice_path
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize(
    ("name", "path"),
    [
        ("apps.slice", "/apps.slice"),
        ("apps-limited.slice", "/apps.slice/apps-limited.slice"),
        ("a-b-c.slice", "/a.slice/a-b.slice/a-b-c.slice"),
        ("-.slice", "/"),
    ],
)
def test_slice_is_nested_by_the_dashes_in_its_name(name: str, path: str) -> None:
    """systemd.slice(5)."""
    assert path == slice_path(name)
    assert f"{path.rstrip('/')}/c1" == cgroups_path(name, "c1", systemd=False)


@pytest.mark.parametrize("name", [".slice", "a--b.slice", "a-.slice"])
def test_an_empty_part_is_refused(name: str) -> None:
    with pytest.raises(InvalidArgument, match="not a valid name of a slice"):
        slice_path(name)


def test_cgroup_parent_path_is_used_unchanged() -> None:
    assert cgroups_path("/x/a-b.slice", "c1", systemd=False) == "/x/a-b.slice/c1"


@pytest.mark.parametrize(
    ("configured", "parent", "version", "has_systemd", "driver"),
    [
        ("", "", 2, True, "systemd"),
        ("", "apps.slice", 2, True, "systemd"),
        ("systemd", "", 1, True, "systemd"),
        ("", "", 1, True, "cgroupfs"),
        ("cgroupfs", "", 2, True, "cgroupfs"),
        ("systemd", "/apps", 2, True, "cgroupfs"),
        ("systemd", "", 2, False, "cgroupfs"),
    ],
)
def test_systemd_driver_is_chosen_only_where_it_works(
    configured, parent, version, has_systemd, driver
):
    features = KernelFeatures(
        cgroup_version=version, has_systemd_cgroups=has_systemd, controllers=frozenset(),
        capabilities=frozenset(), cpus=1, memory_bytes=1, kernel=(6, 1), architecture="x86_64",
    )  # fmt: skip

    assert choose_cgroup_driver(configured, parent, features) == driver

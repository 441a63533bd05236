"""The thresholds of free space, their settings, and the space that removals free."""

import pytest

from agent.host.core.disk_space import DiskSpace
from agent.images.cleanup.core.policy import SpaceCounter, is_low_on_space
from agent.startup.image_gc_options import ImageGcOption, to_image_gc_settings
from engine.settings import ImageGcSettings
from skep.api.errors import InvalidArgument

GIB = 1 << 30


@pytest.mark.parametrize(
    ("setting", "space", "expected"),
    [
        ("", DiskSpace(100 * GIB, 14 * GIB), True),
        ("", DiskSpace(100 * GIB, 16 * GIB), False),
        ("", DiskSpace(4000 * GIB, 21 * GIB), False),
        ("", DiskSpace(100 * GIB, 50 * GIB, 1000, 99), True),
        ("", DiskSpace(0, 0), False),
        ("30%", DiskSpace(4000 * GIB, 1000 * GIB), True),
        ("5GB", DiskSpace(100 * GIB, 6 * GIB), False),
        ("5GB", DiskSpace(100 * GIB, 4 * GIB), True),
        ("0", DiskSpace(100 * GIB, 0, 1000, 0), False),
    ],
)
def test_disk_is_low_below_the_minimum_of_bytes_or_inodes(setting, space, expected):
    settings = to_image_gc_settings(ImageGcOption(min_free_space=setting))

    assert is_low_on_space(space, settings) == expected


def test_empty_setting_has_the_defaults():
    assert to_image_gc_settings(ImageGcOption()) == ImageGcSettings()


@pytest.mark.parametrize(
    "option",
    [
        *(ImageGcOption(max_unused=text) for text in ("", "7", "-1h", "soon")),
        *(ImageGcOption(min_free_space=text) for text in ("100%", "-1", "much")),
    ],
)
def test_invalid_setting_is_refused(option):
    with pytest.raises(InvalidArgument, match=r"image-gc: .*: write "):
        to_image_gc_settings(option)


def test_shared_layer_counts_for_the_last_image_that_has_it():
    counter = SpaceCounter(["base", "a", "base", "b"], {"base": 100, "a": 1, "b": 2}.__getitem__)

    assert [counter.remove(["base", "a"]), counter.remove(["base", "b"])] == [1, 102]

"""Volumes that hide the files of a new build."""

import pytest

from skep.api.types.deploys.stack_builds import VolumeFiles, format_built_files
from skep.api.types.deploys.stacks import StackDefaults
from tests.unit.manager.stacks.built import built, volume
from tests.unit.manager.stacks.harness import stack


def release(number, content, path="/dist", name="shop_dist", labels=None):
    """Return a stack with files under a volume; without a name, under the image's VOLUME."""
    files = [VolumeFiles(path, content, name is None)] if content else []
    labels = {"skep.built-files": format_built_files(files), **(labels or {})}
    mounts = [] if name is None else [volume(name, path)]
    return stack(built("app", number, *mounts, labels=labels))


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ({}, 1),
        ({"name": ""}, 1),
        ({"name": None}, 1),
        ({"name": "", "labels": {"skep.stateful": "false"}}, 0),
        ({"name": None, "path": "/run"}, 0),
        ({"path": "/app/uploads"}, 0),
        ({"path": "/rows", "labels": {"skep.built-database": "postgres"}}, 0),
    ],
)
def test_changed_files_under_a_lasting_volume_are_a_hazard(shop, options, count):
    shop.deploy(release(1, "old", **options), Defaults=StackDefaults.V0_5)

    changed, same = (shop.plan(release(2, content, **options)) for content in ("new", "old"))

    assert sum("keeps the old ones" in hazard.Message for hazard in changed.Hazards) == count
    assert sum("hides later builds" in note.Message for note in same.Notes) == count
    assert "file" not in [hazard.Kind for hazard in same.Hazards]


def test_image_without_a_record_is_not_taken_as_unchanged(shop):
    shop.deploy(release(1, ""), Defaults=StackDefaults.V0_5)

    assert any("may hide" in hazard.Message for hazard in shop.plan(release(2, "new")).Hazards)

"""The image from which a migrated container is created."""

from types import SimpleNamespace

import pytest

from agent.migration.daemon import DaemonError
from agent.migration.transfer import resolve_image

IMAGE_IDS = {"app:1": "amd64-id", "amd64-manifest": "amd64-id", "arm64-manifest": "arm64-id"}


def inspect_image(target):
    if image_id := IMAGE_IDS.get(target.split("/")[2]):
        return {"Id": image_id}
    raise DaemonError("No such image")


@pytest.mark.parametrize(
    ("manifest", "expected"),
    [("arm64-manifest", "arm64-id"), ("amd64-manifest", "app:1"), ("unknown", "app:1")],
)
def test_container_keeps_its_platform_of_an_index(manifest, expected):
    env = SimpleNamespace(
        skep_api=SimpleNamespace(get=inspect_image),
        journal=SimpleNamespace(current=SimpleNamespace(images={"index": "amd64-id"})),
    )
    container = {
        "Config": {"Image": "app:1"},
        "Image": "index",
        "ImageManifestDescriptor": {"digest": manifest},
    }

    assert resolve_image(env, container) == expected

"""Explain a build that has failed because only other nodes have its base image."""

from __future__ import annotations

import json
from typing import Final

from skep.api.errors import SkepError
from skep.api.references import parse_normalized
from skep.api.types.distribution.image_cleanup import ClusterImageList
from skep.client.connection.api_client import ApiClient

_TIMEOUT_S: Final = 10.0
_MAX_NODES: Final = 3


def locate_base_image(api: ApiClient, image: str, builder: str) -> list[str]:
    """Return a line that names the nodes on which a user has stored an image, if there are any."""
    try:
        name = parse_normalized(image).with_default_tag().familiar
        query = {"filters": json.dumps({"reference": [name], "source": ["local"]})}
        listing = api.get("/cluster/images", ClusterImageList, query=query, timeout_s=_TIMEOUT_S)
    except SkepError:
        return []  # the build's own error matters more
    nodes = sorted({node for found in listing.Images for node in found.UserNodes})
    if not nodes or builder in nodes:
        return []
    return [
        f"{name} is on {', '.join(nodes[:_MAX_NODES])}, but a build takes no base image from "
        f"another node: build or `docker load` it on {builder} too, or push it to a registry"
    ]

"""Docker's plugins buildx and compose, as `packaging/docker_plugins.sh` unpacked them."""

from __future__ import annotations

from pathlib import Path

import pytest

_DIRECTORY = Path(__file__).parents[2] / "build/docker-plugins"

# Directories for DOCKER_CONFIG, one for each version.
CONFIGS = sorted(path.parent for path in _DIRECTORY.glob("*/cli-plugins"))

needs_plugins = pytest.mark.skipif(
    not CONFIGS, reason="needs buildx and compose: packaging/docker_plugins.sh"
)

"""Build images in the directory given as the argument until the test kills this process.

It prints `image NUMBER ID` for each image that it has acknowledged.
"""

from __future__ import annotations

import asyncio
import sys
from itertools import count
from pathlib import Path

from tests.integration.node.builder.harness import settings_in, start_builder

DOCKERFILE = """FROM busybox
RUN --mount=type=cache,target=/cache echo {0} >> /cache/log; echo {0} > /number
WORKDIR /work
RUN --mount=type=secret,id=s mkdir -p /deep/{0} && cat /run/secrets/s > /dev/null
COPY --from=busybox /etc/passwd /copied
RUN cp /number /again
"""


async def main(root: Path) -> None:
    """Build images in an endless loop."""
    harness = await start_builder(settings_in(root))
    harness.client.secrets["s"] = b"secret"
    harness.client.folders["context"] = root
    for number in count(1):
        image = await harness.build(DOCKERFILE.format(f"{root.name}-{number}"), f"victim:{number}")
        sys.stdout.write(f"image {number} {image.id}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))

"""Confine a worker process to a directory whose files it must not trust."""

from __future__ import annotations

import os
import sys


def confine_worker(root: str) -> None:
    """Chroot the whole process, and let it load no further module.

    Python imports some of its own modules only at their first use. It would then look for them in
    the new root, and run an image's code as root.
    """
    sys.meta_path.clear()
    os.chroot(root)
    os.chdir("/")
    os.umask(0)

"""`python -m agent` is the `skep` command."""

from __future__ import annotations

import sys

from skep.client.main import main

if __name__ == "__main__":
    sys.exit(main())

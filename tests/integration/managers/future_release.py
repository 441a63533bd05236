"""Run a manager of a simulated future release, whose schema adds templated secrets."""

from __future__ import annotations

import sys

from manager.state.core import migrate
from skep.api.types.secrets import SecretSpec

migrate.SCHEMA += 1  # type: ignore[misc] # before other modules import it

from manager.__main__ import main  # noqa: E402
from manager.state.core import additions  # noqa: E402

additions.FIELDS[SecretSpec] = {"Templating": migrate.SCHEMA}

if __name__ == "__main__":
    sys.exit(main())

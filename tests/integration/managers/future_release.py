"""A manager of a release to come: it reads another schema, in which secrets can be templates."""

from __future__ import annotations

import sys

from api.types.secrets import SecretSpec
from manager.core.store import migrate

migrate.SCHEMA += 1  # type: ignore[misc] # before anything takes the number from there

from manager.__main__ import main  # noqa: E402
from manager.core.store import additions  # noqa: E402

additions.FIELDS[SecretSpec] = {"Templating": migrate.SCHEMA}

if __name__ == "__main__":
    sys.exit(main())

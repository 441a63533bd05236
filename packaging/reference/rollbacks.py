"""Write the manual's table of what each kind of rollback keeps."""

from __future__ import annotations

from manager.stacks.rollback.table import POLICIES
from reference.markdown import format_table, replace_table

_COLUMNS = ("cause", "later scaling", "later labels", "guards", "the release's new credentials")


def update_page(page: str) -> str:
    """Return the page with the table below its notice written again."""
    rows = [
        [
            cause.value,
            "stays" if policy.keeps_counts else "is undone",
            "stay" if policy.keeps_labels else "go back",
            "stay" if policy.keeps_guards else "go back",
            policy.credentials.value,
        ]
        for cause, policy in POLICIES.items()
    ]
    return replace_table(page, "manager/stacks/rollback/table.py", format_table(_COLUMNS, rows))

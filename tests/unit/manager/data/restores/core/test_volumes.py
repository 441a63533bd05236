"""A restore stores only those fields of a snapshot that all managers can read."""

from types import SimpleNamespace

import pytest

from manager.data.restores.core.volumes import fit_to_schema
from skep.api.types.data.volume_steps import Snapshot


@pytest.mark.parametrize(("schema", "scope_id", "sequence"), [(4, "", 0), (5, "s", 0), (6, "s", 7)])
def test_snapshot_loses_the_fields_of_newer_schemas(schema, scope_id, sequence):
    snapshot = Snapshot(ID="a", Time="t", Volume="rows", ScopeID="s", Sequence=7)

    fitted = fit_to_schema(SimpleNamespace(schema=schema), snapshot)

    assert (fitted.ID, fitted.ScopeID, fitted.Sequence) == ("a", scope_id, sequence)

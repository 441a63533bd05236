"""The arguments and the audit records of restores."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from manager.data.restores.routes import post_recovery, post_restore
from skep.api.access.principal import SYSTEM
from skep.api.access.request import AccessRequest, AuditAnnotations
from skep.api.access.table import find_operation
from skep.api.errors import InvalidArgument
from skep.api.http.principals import ACCESS_KEY
from skep.api.http.query import Arguments
from skep.api.types.data.restores import RecoveryRequest, VolumeRestoreRequest
from tests.unit.manager.orchestrator.claims.world import app, volume


def audit(world, route, path, *arguments):
    annotations = AuditAnnotations()
    access = AccessRequest(find_operation("POST", path)[0], SYSTEM, annotations=annotations)
    request = SimpleNamespace(
        scope={"state": {ACCESS_KEY: access}},
        app=SimpleNamespace(
            state=SimpleNamespace(
                open_stream=world.nodes.open, is_node_running=world.leader.sessions.is_still_running
            )
        ),
    )
    world.call(route(request, world.env, *arguments))
    return annotations


def test_record_of_a_restore_names_both_volumes_and_the_snapshot(world) -> None:
    snapshot = world.back_up("shop_pg")
    body = VolumeRestoreRequest(Volume="shop_pg", As="cart_pg", Node="w2")

    record = audit(world, post_restore, "/cluster/volume-restores", Arguments([]), body)

    assert (record.name, record.stack) == ("cart_pg", "cart")
    assert record.details == {"restored": [f"cart_pg on host-w2 from shop_pg@{snapshot.ID[:8]}"]}


def test_record_of_a_recovery_names_the_data_that_was_given_up(world) -> None:
    snapshot = world.back_up("shop_pg")
    home = world.run(app("db", volume("shop_pg"), volume("shop_logs", "/logs"), on="!=host-w3"))
    world.lose(home)

    body = RecoveryRequest(All=True, Without=["shop_logs"])
    details = audit(world, post_recovery, "/cluster/recoveries", body).details

    assert (details["nodes"], details["given_up"]) == ([f"host-{home}"], ["shop_logs"])
    assert details["restored"][0].endswith(f"from shop_pg@{snapshot.ID[:8]}")


def test_negative_age_is_refused(world) -> None:
    world.back_up("shop_pg")
    query, body = Arguments([("age", "-1")]), VolumeRestoreRequest(Volume="shop_pg", Node="w2")

    with pytest.raises(InvalidArgument, match="age of a snapshot cannot be negative"):
        audit(world, post_restore, "/cluster/volume-restores", query, body)

    assert [*world.view.volume_operations] == []

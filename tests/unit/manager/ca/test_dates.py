"""The search for certificates that are not valid yet."""

from datetime import UTC, datetime

from msgspec.structs import replace

from manager.ca.dates import PostdatedNodes
from manager.ca.local_issuer import LocalIssuer
from manager.state.core.query import Rows
from tests.fakes.small_cluster import small_cluster, worker_node
from tests.support.authority import DAY


async def test_nodes_are_scanned_again_only_after_a_change_or_a_step_back(monkeypatch):
    now, node, postdated = datetime.now(UTC), worker_node(1), PostdatedNodes()
    chain = LocalIssuer(lambda: now + 2 * DAY).new_root().certificate.encode()
    node = replace(node, certificate=replace(node.certificate, certificate=chain))
    async with small_cluster() as cluster:
        store = cluster.store
        assert postdated.find(store.view(), now) == []
        with monkeypatch.context() as patch:
            patch.delattr(Rows, "scan")
            assert postdated.find(store.view(), now) == []

        await store.update(lambda tx: tx.nodes.create(node))

        counts = [len(postdated.find(store.view(), now + days * DAY)) for days in (0, 3, 0)]
        assert counts == [1, 0, 1]

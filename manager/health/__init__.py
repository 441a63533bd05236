"""Node health: collect the nodes' reports, and derive findings and cut-off nodes from them.

A node is *cut off* if it is partitioned from its peers on the overlay network.

The leader keeps each report in memory until its node's session ends. A node's text is
untrusted, and a node may lie: `core/reports.py` truncates and sanitizes each report.

    core/reports ──► core/findings ──────────────► findings of `skep status`
                 └─► loop, core/cut_off ─────────► the scheduler and updates

`core/graph.py` decides which end of a broken path is at fault, for both consumers.
"""

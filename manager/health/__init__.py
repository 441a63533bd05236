"""The nodes' reports about their own health, and the conclusions from them.

Reports live in the leader's memory, each for as long as its node's session. A node's text is
untrusted, and a node may lie: `core/reports.py` limits and cleans what it stores.

    core/reports ──► core/findings ──────────────► findings of `skep status`
                 └─► loop, core/cut_off ─────────► the scheduler and updates

`core/graph.py` decides for both which end of a broken path is at fault.
"""

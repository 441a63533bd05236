"""Canary and blue-green rollouts: run a new revision beside the old one, and shift traffic.

    loop.py           advances the steps, using the state machine in core/
    analysis/         decides from requests, connections and checks whether the canary is good
    collector.py      holds the leader's metrics; result_loop.py stores the final ones
    series/           records the traffic over time, for graphs
    notifications/    calls webhooks
    operations.py     inspects, promotes, pauses and aborts

A rollout has two *sides*: the stable (old) tasks and the canary (new) tasks. Its *share* is the
canary weight in percent. This folder changes the stored rollout. The orchestrator reads it through
`state/queries/rollouts.py`, and creates the canary tasks (`orchestrator/core/canaries.py`).
"""

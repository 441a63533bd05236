"""Canary and blue-green rollouts: run a new revision beside the old one, and shift traffic.

    loop.py           advances the steps, using the state machine in core/
    analysis/         evaluates the canary's health from requests, connections and checks
    core/release.py   holds a rollout back while another service of its stack's deploy crashes
    collector.py      collects metrics on the leader; result_loop.py persists the final values
    series/           records the traffic over time, for graphs
    notifications/    calls webhooks
    operations.py     inspects, promotes, pauses and aborts

A rollout runs stable (old) and canary (new) tasks; the code calls each group a *side*.
`Rollout.share` is the canary weight in percent. This package updates the stored rollout. The
orchestrator reads it through `state/queries/rollouts.py`, and creates the canary tasks
(`orchestrator/core/canaries.py`).
"""

"""Notifications: call a webhook whenever a rollout changes its state or step.

The transaction that updates a rollout also appends to its queue (core/queue.py), so a new leader
sees exactly the undelivered notifications. loop.py runs a sender for each queue. It serves any
`Outbox` (core/outbox.py): that of rollouts, and that of alerts in `monitoring/alerts`.
"""

"""Whether backups work: the findings of `skep status`, metrics and notifications.

    core/problems.py    judges the records of backups and repositories, and stuck operations
    core/findings.py    adds operations in progress, and the advice about volumes without a backup
    core/metrics.py     exports the records and the problems as gauges
    core/alerts.py      stores a problem's start and end, and queues them for the webhook
    loop.py             keeps the alerts current; `rollouts/notifications` sends them

Invariants:
- Findings, metrics and alerts all come from `list_problems`.
- A subject has one problem at a time, so a backup that fails and then is late alerts once.
"""

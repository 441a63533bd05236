"""Whether backups work: the findings of `skep status`, and metrics.

    core/problems.py    judges the records of backups and repositories, and stuck operations
    core/findings.py    adds operations in progress, and the advice about volumes without a backup
    core/setbacks.py    reports the homes that have gone back in time
    core/metrics.py     exports the records and the problems as gauges

Findings and metrics both come from `list_problems`.
"""

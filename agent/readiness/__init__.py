"""Readiness: whether clients can reach a task.

    monitor.py ──► probes.py      lists a container's listeners, and sends `GET /`
               ──► core/ports     turns listeners and responses into port states
               ──► core/verdict   compares the states with the baseline of the old tasks

Only a task with a baseline can fail, and only before it first counts as running. After a reload,
its own earlier report is the baseline, and a regression fails the reload.
The node connects only to ports that are known or guessed to speak HTTP.
"""

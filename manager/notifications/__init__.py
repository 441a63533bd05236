"""Notifications: a webhook for each state and step of a rollout.

The entry that changes a rollout also appends to its queue (core/queue.py), so a new leader finds
exactly the notifications that are still due. loop.py runs a sender (sender.py) for each queue.
"""

"""Typed reasons for statuses and errors. Code decides on these, and never on a message.

Every release sends and stores only the message, so each module here has one table that reads the
reasons from it. The patterns are part of those formats: add to them, and remove none
(docs/decisions/0101-reasons.md).
"""

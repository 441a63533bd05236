"""Notification logic, free of I/O: labels, queue and message bodies."""

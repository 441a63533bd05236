"""Routing, guards and messages of the dashboard's servers. No I/O, and portable."""

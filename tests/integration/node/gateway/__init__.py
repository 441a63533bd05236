"""Tests of the HAProxy adapter, with real clients and tasks in one network namespace."""

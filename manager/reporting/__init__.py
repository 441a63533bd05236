"""Shared types and stores for monitoring data: findings, events, gauges and resource usage."""

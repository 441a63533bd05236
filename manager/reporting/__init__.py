"""The types and stores by which features report to monitoring: findings, events, gauges, usage."""

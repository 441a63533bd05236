"""The findings, events and gauges by which features report to monitoring."""

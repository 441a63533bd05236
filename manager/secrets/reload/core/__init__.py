"""The decisions about reloads. The orchestrator applies them where it would replace a task."""

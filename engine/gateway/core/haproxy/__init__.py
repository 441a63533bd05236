"""Routes in HAProxy's terms: configuration, map entries, commands, and their responses."""

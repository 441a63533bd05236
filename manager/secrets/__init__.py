"""The life cycle of secrets and configs: versions, reloads, generated values and outside stores."""

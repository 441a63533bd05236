"""Output for terminals and scripts: tables, JSON, templates, colours and progress."""

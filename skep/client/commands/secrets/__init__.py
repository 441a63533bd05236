"""Commands for secrets and configs."""

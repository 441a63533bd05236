"""Stacks: plan, deploy and roll back services, networks, secrets and configs. See DESIGN.md."""

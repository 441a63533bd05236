"""Plan, deploy and roll back a stack."""

"""Access control in managers: the policy, users and logins, owners, admission and audit."""

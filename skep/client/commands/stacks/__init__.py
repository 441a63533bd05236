"""Commands that plan, deploy, show and remove stacks."""

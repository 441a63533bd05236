"""Commands for the access policy, users, logins, tokens, audit records and signed images."""

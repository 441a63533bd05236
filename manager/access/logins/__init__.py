"""Users, their tokens, and the logins that give them certificates."""

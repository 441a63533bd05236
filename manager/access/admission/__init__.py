"""Admit or refuse the changes that a restricted user makes."""

"""The web dashboard: its built files, and the rules that both of its servers follow."""

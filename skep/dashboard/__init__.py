"""The web dashboard: static assets, and logic shared by its loopback and hosted servers."""

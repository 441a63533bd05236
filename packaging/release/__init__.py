"""`make release`. `__main__.py` shows the steps; decision 0137 says why they are so."""

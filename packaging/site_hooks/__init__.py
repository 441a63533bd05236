"""MkDocs hooks for the manual's site; mkdocs.yml lists them."""

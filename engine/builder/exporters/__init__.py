"""Exporters of build results: images, archives and local directories."""

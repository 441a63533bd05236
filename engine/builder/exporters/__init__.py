"""Exporters of build results: images, archives, local directories and the build cache."""

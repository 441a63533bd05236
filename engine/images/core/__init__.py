"""Pure logic of images: manifests, configurations, platforms and the registry protocol."""

"""Build the same Dockerfiles with Skep and BuildKit, and compare the images file by file."""

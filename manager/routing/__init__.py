"""FastAPI dependencies that the routes of all features use."""

"""The HTTP server on uvicorn, with connection hijacking, streams and Docker's error bodies."""

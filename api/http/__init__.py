"""FastAPI on uvicorn, with connection hijacking, streams and Docker's error bodies."""

"""HTTP routes: parse the request, call one operation, render the response."""

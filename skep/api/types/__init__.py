"""The API's data model, defined once as msgspec Structs.

The modules here hold the objects of Docker's Engine API. Skep's own types have a folder for each
subject.
"""

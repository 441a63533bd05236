"""The program in each member of a PostgreSQL group, and the build context of its image.

It runs on the image's Python, from 3.9, and imports nothing else of Skep. See DESIGN.md.
"""

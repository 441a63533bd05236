"""Ten applications of other projects live through a month on three nodes.

month.py        the steps, from the first deploy to a power cut
application.py  what an application's folder declares
judge.py        the checks during and after each step
runner.py       the tests, one for each step
faults.py       Skep's known faults, which are strict expected failures
project.py      the operator's folder and commands
user.py         the user, who writes records and reads them back
site.py         the user's HTTPS client
cluster.py      the machines, with a registry, a CA and a backup repository
images.py       the build of an application's images
report.py       the table of docs/reference/applications.md
"""

"""Post a file as a comment on a pull request, or update the comment of an earlier run.

Usage, in a job of GitHub Actions or GitLab CI that has COMMENT_TOKEN: comment.py NUMBER FILE
"""

import json
import os
import sys
from itertools import count
from pathlib import Path
from urllib.request import Request, urlopen

MARKER = "<!-- skep preview -->"
PAGE_SIZE = 100


def call(method, url, text=None):
    """Send a request to the site's API, and return the decoded response."""
    data = None if text is None else json.dumps({"body": text}).encode()
    request = Request(url, data, {"Content-Type": "application/json"}, method=method)
    request.add_unredirected_header("Authorization", f"Bearer {os.environ['COMMENT_TOKEN']}")
    with urlopen(request, timeout=30) as response:
        return json.load(response)


def find_comment(url, is_own):
    """Return the id of the earlier comment, or None. Anybody can copy the marker into theirs."""
    for page in count(1):
        comments = call("GET", f"{url}?per_page={PAGE_SIZE}&page={page}")
        for comment in comments:
            if comment["body"].startswith(MARKER) and is_own(comment):
                return comment["id"]
        if len(comments) < PAGE_SIZE:
            break
    return None


def post_to_github(number, text):
    """Comment as the workflow's own user."""
    issues = f"{os.environ['GITHUB_API_URL']}/repos/{os.environ['GITHUB_REPOSITORY']}/issues"
    url = f"{issues}/{number}/comments"
    if earlier := find_comment(url, lambda c: c["user"]["login"] == "github-actions[bot]"):
        call("PATCH", f"{issues}/comments/{earlier}", text)
    else:
        call("POST", url, text)


def post_to_gitlab(number, text):
    """Comment as the token's user."""
    api = os.environ["CI_API_V4_URL"]
    url = f"{api}/projects/{os.environ['CI_PROJECT_ID']}/merge_requests/{number}/notes"
    user = call("GET", f"{api}/user")
    if earlier := find_comment(url, lambda note: note["author"]["id"] == user["id"]):
        call("PUT", f"{url}/{earlier}", text)
    else:
        call("POST", url, text)


def main():
    """Post the file that the arguments name."""
    try:
        _, number, path = sys.argv
    except ValueError:
        sys.exit(__doc__)
    post = post_to_gitlab if "GITLAB_CI" in os.environ else post_to_github
    try:
        post(int(number), f"{MARKER}\n\n{Path(path).read_text(encoding='utf-8')}")
    except KeyError as error:
        sys.exit(f"cannot post the comment: {error} is missing")
    except (OSError, ValueError) as error:
        sys.exit(f"cannot post the comment: {error}")


if __name__ == "__main__":
    main()

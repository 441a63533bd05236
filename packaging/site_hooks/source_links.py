"""Make links that leave docs/ work on the site, which has no repository to point to.

Each linked file or folder becomes a page below source/, which the search leaves out.
"""

from __future__ import annotations

import os
import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

_ROOT = Path(__file__).resolve().parents[2]
_DOCS = _ROOT / "docs"
_LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
_FRONT_MATTER = "---\nsearch:\n  exclude: true\n---\n\n"
_MAX_LISTED_FILES = 50
_PAGES_IN_NAV = ("CHANGELOG.md", "CONTRIBUTING.md")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add a page for each file outside docs/ that a page links to, directly or through others."""
    pending = [_ROOT / name for name in _PAGES_IN_NAV] + [
        target
        for file in files.documentation_pages()
        for target in _list_outside_targets(file.content_string, _DOCS / file.src_uri)
    ]
    while pending:
        path = pending.pop()
        uri = _get_uri(path)
        if files.get_file_from_path(uri):
            continue
        if _is_image(path):
            files.append(File.generated(config, uri, abs_src_path=str(path)))
            continue
        text = _format_page(path)
        if path.is_dir() or path.suffix == ".md":
            location = path / "index.md" if path.is_dir() else path
            pending += _list_outside_targets(text, location)
            text = _rewrite_links(text, location, uri)
        content, inclusion = _FRONT_MATTER + text, InclusionLevel.NOT_IN_NAV
        files.append(File.generated(config, uri, content=content, inclusion=inclusion))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Point the links of a page in docs/ to the added pages."""
    if page.file.generated_by:
        return markdown
    return _rewrite_links(markdown, _DOCS / page.file.src_uri, page.file.src_uri)


def _resolve(link: str, location: Path) -> Path | None:
    """Return a link's target if the repository has it. MkDocs reports the other links."""
    target = Path(os.path.normpath(location.parent / link))
    return target if target.is_relative_to(_ROOT) and target.exists() else None


def _list_outside_targets(text: str, location: Path) -> list[Path]:
    targets = (_resolve(link, location) for link in _LINK.findall(text))
    return [target for target in targets if target and not target.is_relative_to(_DOCS)]


def _rewrite_links(text: str, location: Path, uri: str) -> str:
    def rewrite(link: re.Match[str]) -> str:
        target = _resolve(link[0], location)
        return posixpath.relpath(_get_uri(target), posixpath.dirname(uri)) if target else link[0]

    return _LINK.sub(rewrite, text)


def _get_uri(path: Path) -> str:
    """Return the path of a file's page, as MkDocs names it."""
    if path.is_relative_to(_DOCS):
        return (path / "README.md" if path.is_dir() else path).relative_to(_DOCS).as_posix()
    # MkDocs would skip a name that starts with a dot.
    uri = f"source/{path.relative_to(_ROOT).as_posix()}".replace("/.", "/_")
    return uri if path.suffix == ".md" or _is_image(path) else f"{uri}.md"


def _is_image(path: Path) -> bool:
    return path.suffix in (".png", ".svg")


def _format_page(path: Path) -> str:
    title = f"# `{path.relative_to(_ROOT).as_posix()}`\n\n"
    if path.is_dir():
        return title + _format_listing(path)
    text = path.read_text(encoding="utf-8", errors="replace")
    if path.suffix == ".md":
        return text
    return f"{title}`````{path.suffix.removeprefix('.') or 'text'}\n{text.rstrip()}\n`````\n"


def _format_listing(folder: Path) -> str:
    """List a folder's files with links; a large folder gets only the names of its entries."""
    paths = sorted(path.relative_to(folder) for path in folder.rglob("*") if path.is_file())
    # A hidden file, such as an example's .env, may hold the passwords of whoever builds the site.
    paths = [p for p in paths if not any(name.startswith((".", "__pycache__")) for name in p.parts)]
    if len(paths) > _MAX_LISTED_FILES:
        return "".join(f"- `{name}`\n" for name in dict.fromkeys(path.parts[0] for path in paths))
    return "".join(f"- [`{path.as_posix()}`]({path.as_posix()})\n" for path in paths)

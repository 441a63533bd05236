"""Write the generated files."""

from __future__ import annotations

from reference.files import FILES, ROOT

if __name__ == "__main__":
    for name, generate in FILES.items():
        (ROOT / name).write_text(generate(), encoding="utf-8")

"""Rewrites stale generated files. Current files keep their time stamps, so make does not rebuild the core for them."""

import argparse
import subprocess
import sys

from scripts.generate import GENERATORS, REPOSITORY, stale_files


def update(generator: str) -> None:
    for path, text in stale_files(generator).items():
        if text is None:
            path.unlink()
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        print("removed" if text is None else "wrote", path.relative_to(REPOSITORY))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m scripts.generate", description=__doc__)
    parser.add_argument("generator", nargs="?", choices=GENERATORS, help="default: all")
    if generator := parser.parse_args().generator:
        update(generator)
        return
    # A process for each, so that none sees a module that was imported before an earlier generator rewrote it.
    for generator in GENERATORS:
        if subprocess.run([sys.executable, "-m", "scripts.generate", generator], cwd=REPOSITORY).returncode:
            sys.exit(f"the generator {generator} failed")


if __name__ == "__main__":
    main()

"""``make test-dist``: install the package as a user does, and run the demo and the examples outside the checkout.

    python tests/installed.py [wheel] [git]

``wheel`` installs the wheel in dist/ with no compiler on the path. ``git`` installs the checked-out commit from a Git
URL, which compiles the core. Each gets a new environment without extras, so an undeclared dependency fails.
The examples that name the extra ``plots`` run last, after it is installed.
"""

import os
import shutil
import subprocess
import sys
import tarfile
import venv
from pathlib import Path
from tempfile import TemporaryDirectory

REPOSITORY = Path(__file__).resolve().parent.parent
NOT_SHIPPED = (".ci/", ".github/", ".gitignore")
PLOTS = "p2pledger[plots]"


def run(*command: str | Path, place: Path, path: str) -> str:
    """Return the output of a command that inherits none of the settings of Python or of this project."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("P2PLEDGER_", "PYTHON"))}
    done = subprocess.run(
        command, cwd=place, env={**kept, "PATH": path}, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    if done.returncode:
        sys.exit(f"test-dist: {' '.join(map(str, command))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def needs_plots(example: Path) -> bool:
    return PLOTS in example.read_text("utf-8")


def check_installation(requirement: str, *, has_compiler: bool) -> None:
    print(f"test-dist: installing {requirement}", flush=True)
    with TemporaryDirectory() as temporary:
        place = Path(temporary)
        venv.create(place / "environment", symlinks=True)
        programs = place / "environment/bin"
        pip = [sys.executable, "-m", "pip", "--python", programs / "python", "install", "--no-compile"]
        run(*pip, requirement, place=place, path=os.environ["PATH"] if has_compiler else str(programs))

        def installed(program: str, *arguments: str | Path) -> str:
            return run(programs / program, *arguments, place=place, path=str(programs))

        print(version := installed("p2pledger", "node", "version"), end="", flush=True)
        assert "compiled core" in version
        report = installed("p2pledger", "demo", "--explorer")
        print(*(line for line in report.splitlines() if line.startswith("VERDICT")), flush=True)
        for example in sorted(REPOSITORY.glob("examples/*.py"), key=lambda each: (needs_plots(each), each)):
            if needs_plots(example):
                run(*pip, PLOTS, place=place, path=str(programs))  # pip reads the extra from the installed package.
            assert installed("python", shutil.copy(example, place)), f"{example.name} printed nothing"
            print(f"test-dist: {example.name} ran", flush=True)


def check_sdist(sdist: Path) -> None:
    """The sdist must hold every tracked file, so that it can run the tests and build the manual."""
    tracked = subprocess.check_output(["git", "ls-files"], cwd=REPOSITORY, text=True).splitlines()
    with tarfile.open(sdist) as archive:
        shipped = {name.partition("/")[2] for name in archive.getnames()}
    missing = [name for name in tracked if name not in shipped and not name.startswith(NOT_SHIPPED)]
    assert not missing, f"MANIFEST.in leaves out {missing}"


def check_wheel() -> None:
    [sdist], [wheel] = REPOSITORY.glob("dist/*.tar.gz"), REPOSITORY.glob("dist/*manylinux*.whl")
    check_sdist(sdist)
    check_installation(str(wheel), has_compiler=False)


def check_git_url() -> None:
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=REPOSITORY, text=True).strip()
    check_installation(f"git+{REPOSITORY.as_uri()}@{commit}", has_compiler=True)


if __name__ == "__main__":
    checks = {"wheel": check_wheel, "git": check_git_url}
    for check in [checks[name] for name in sys.argv[1:] or checks]:
        check()

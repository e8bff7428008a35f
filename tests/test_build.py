"""The build: the compiled core where it is required, the reference core where there is no compiler."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from p2pledger import core
from tests.example_programs import EXAMPLES, assert_runs
from tests.released.history import COMPILER, QUICK_COMPILER
from tests.sizes import sized

pytestmark = pytest.mark.slow

REPOSITORY = Path(__file__).resolve().parent.parent


def is_core_required() -> bool:
    return os.environ.get("P2PLEDGER_REQUIRE_CORE", "0") not in ("", "0")


def is_source(path: Path) -> bool:
    return path.is_file() and path.suffix != ".pyc"


def copy_sources(target: Path, *, for_compiler: bool = True) -> Path:
    """What an installation needs, without anything that was built here.

    Where the C compiler is going to fail, Cython gets an empty module: translating the real one takes many seconds.
    """
    built = shutil.ignore_patterns("*.so", "_core.c", "__pycache__")
    for name in ("p2pledger", "docs", "examples", "deploy"):
        shutil.copytree(REPOSITORY / name, target / name, ignore=built)
    for name in ("pyproject.toml", "setup.py", "LICENSE"):
        shutil.copy(REPOSITORY / name, target)
    if not for_compiler:
        (target / "p2pledger" / "_core.pyx").write_text("# cython: language_level=3\n")
    return target


@pytest.mark.skipif(not is_core_required(), reason="P2PLEDGER_REQUIRE_CORE is not set: either core may run")
def test_the_compiled_core_is_the_one_that_is_tested() -> None:
    assert core.compiled, "these tests ran on the reference core; build the core with: make environment"


@pytest.mark.skipif(not is_core_required(), reason="P2PLEDGER_REQUIRE_CORE is not set: anybody may have built it")
def test_the_compiled_core_carries_no_debug_data() -> None:
    """Most of the compiler's time went into it, and six sevenths of the library."""
    (library,) = (REPOSITORY / "p2pledger").glob("_core.*.so")
    assert b".debug_info" not in library.read_bytes()


def test_a_required_core_that_cannot_be_built_is_an_error(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "setup.py", "build_ext", "--build-lib", "lib", "--build-temp", "temp"],
        cwd=copy_sources(tmp_path, for_compiler=False),
        env={**os.environ, "CC": "/bin/false", "P2PLEDGER_REQUIRE_CORE": "1"},
        capture_output=True,
        text=True,
    )
    assert done.returncode != 0, done.stdout + done.stderr
    assert "/bin/false" in done.stderr.splitlines()[-1]


@pytest.mark.parametrize(("setting", "status"), [("", 1), ("1", 1), ("0", 0)])
def test_a_compiler_without_c23_is_an_error_unless_the_core_is_waived(
    tmp_path: Path, setting: str, status: int
) -> None:
    older = f"""sh -c 'exec {COMPILER} "$@" -std=c17' cc"""
    done = subprocess.run(
        [sys.executable, "setup.py", "build_ext", "--build-lib", "lib", "--build-temp", "temp"],
        cwd=copy_sources(tmp_path, for_compiler=False),
        env={**os.environ, "CC": older, "P2PLEDGER_REQUIRE_CORE": setting},
        capture_output=True,
        text=True,
    )
    assert done.returncode == status, done.stdout + done.stderr
    assert ("Install GCC 16 or clang 22" if status else "REFERENCE CORE") in done.stderr
    assert "Traceback" not in done.stderr


def test_data_files_and_stubs_are_installed_with_the_package(tmp_path: Path) -> None:
    """Beside it, they are lost by an installation for one user."""
    source = copy_sources(tmp_path)
    subprocess.run([sys.executable, "setup.py", "-q", "build_py", "--build-lib", "lib"], cwd=source, check=True)
    for folder in ("lab/scenarios", "services/web/static", "client/programs/templates"):
        there, installed = REPOSITORY / "p2pledger" / folder, source / "lib" / "p2pledger" / folder
        expected = sorted(path.relative_to(there) for path in there.rglob("*") if is_source(path))
        assert expected
        assert sorted(path.relative_to(installed) for path in installed.rglob("*") if path.is_file()) == expected


def test_the_source_distribution_has_the_examples(tmp_path: Path) -> None:
    source = copy_sources(tmp_path, for_compiler=False)
    shutil.copy(REPOSITORY / "MANIFEST.in", source)
    subprocess.run([sys.executable, "setup.py", "-q", "egg_info"], cwd=source, check=True, capture_output=True)
    listed = (source / "p2pledger.egg-info/SOURCES.txt").read_text().splitlines()
    assert {f"examples/{example.name}" for example in EXAMPLES} <= set(listed)


def environment(home: Path) -> Path:
    """An environment of its own, that sees the libraries of this one, so that nothing is fetched; its Python."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", home], check=True)
    # A path file adds the folder but runs none of the path files in it: not the editable install of this package.
    libraries_of(home).joinpath("libraries.pth").write_text(sysconfig.get_path("purelib") + "\n")
    return home / "bin" / "python"


def libraries_of(home: Path) -> Path:
    return home / "lib" / f"python{sys.version_info.major}.{sys.version_info.minor}" / "site-packages"


def install(python: Path, what: Path | str, **more: str) -> str:
    """What pip says of it. Without CC in ``more`` the core is compiled."""
    kept = {name: value for name, value in os.environ.items() if name not in ("P2PLEDGER_REQUIRE_CORE", "PYTHONPATH")}
    done = subprocess.run(
        [python, "-m", "pip", "install", "--verbose", "--no-index", "--no-deps", "--no-build-isolation",
         "--no-compile", "--ignore-installed", "--disable-pip-version-check", what],
        env={**kept, **more},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout
    return done.stdout


def outside_checkout() -> dict[str, str]:
    """The environment variables, without those that could lead to this repository."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("P2PLEDGER_", "PYTHON", "MYPY"))}


def run(python: Path, *arguments: str | Path) -> str:
    """What a program says that runs in a folder of its own, with nothing of this repository but what is installed."""
    place = python.parent.parent
    done = subprocess.run([python, *arguments], cwd=place, env=outside_checkout(), capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def examples(page: str) -> list[str]:
    """The Python programs of a page."""
    return re.findall(r"^```python\n(.*?)^```$", (REPOSITORY / page).read_text("utf-8"), re.MULTILINE | re.DOTALL)


def test_without_a_compiler_it_installs_and_says_that_it_runs_the_reference_core(tmp_path: Path) -> None:
    python = environment(tmp_path / "environment")
    (tmp_path / "source").mkdir()
    said = install(python, copy_sources(tmp_path / "source", for_compiler=False), CC="/bin/false")
    assert "REFERENCE CORE" in said
    assert list((libraries_of(tmp_path / "environment") / "p2pledger").glob("_core.*.so")) == []
    assert "reference core" in run(python, "-m", "p2pledger", "node", "version").lower()
    shutil.rmtree(tmp_path / "source")
    assert "| who may |" in run(python, "-m", "p2pledger", "docs", "operations", "transfer")
    manual = Path(run(python, "-m", "p2pledger", "docs", "--path").strip())
    assert manual.is_relative_to(tmp_path / "environment")
    assert len(list(manual.rglob("*.md"))) == len(list(REPOSITORY.glob("docs/**/*.md")))
    pages = "".join(page.read_text("utf-8") for page in manual.rglob("*.md") if page.parent.name != "internals")
    linked = set(re.findall(r"\]\([./]+((?:examples|deploy)/[^)#]+)", pages))
    assert "examples/chat.py" in linked
    assert [name for name in linked if not (manual.parent / name).exists()] == []


def test_from_a_wheel_the_examples_run_and_have_types(tmp_path: Path) -> None:
    """A compiled core, without the kernels that take a third of the compiler's time. Only a full run optimises it."""
    (tmp_path / "source").mkdir()
    source = copy_sources(tmp_path / "source")
    python = environment(tmp_path / "environment")
    subprocess.run(
        [python, "-m", "pip", "wheel", "--quiet", "--no-deps", "--no-build-isolation", "-w", tmp_path, source],
        env={**os.environ, "P2PLEDGER_WITHOUT_AVX512": "1", **sized({"CC": QUICK_COMPILER}, full={})},
        check=True,
    )
    [wheel] = tmp_path.glob("*.whl")
    install(python, wheel)
    assert ("compiled core" in run(python, "-m", "p2pledger", "node", "version")) == core.compiled
    assert_first_example_runs(python)
    for example in EXAMPLES:
        copy = shutil.copy(example, tmp_path / f"example_{example.name}")
        if sized(example.name == "chat.py", full=True):  # Other tests run them all from the checkout.
            assert_runs(python, copy, tmp_path / example.stem, outside_checkout())

    programs = [*examples("README.md"), *examples("docs/reference/python.md")]
    assert len(programs) >= 5
    for number, program in enumerate(programs):
        (tmp_path / f"example_{number}.py").write_text(program, encoding="utf-8")
    shutil.copy(REPOSITORY / "tests/client/typed_calls.py", tmp_path / "example_typed_calls.py")
    run(python, "-m", "mypy", "--strict", "--cache-dir", tmp_path / "types", *tmp_path.glob("example_*.py"))


@pytest.mark.full_size  # The two tests above install from a folder and from a wheel.
def test_from_a_git_url_the_first_example_runs_too(tmp_path: Path) -> None:
    (tmp_path / "source").mkdir()
    source = copy_sources(tmp_path / "source", for_compiler=False)
    git = ["git", "-C", str(source), "-c", "user.name=nobody", "-c", "user.email=nobody@localhost"]
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message", "as it is"]):
        subprocess.run([*git, *command], check=True)
    python = environment(tmp_path / "environment")
    install(python, f"git+{source.as_uri()}", CC="/bin/false")
    assert_first_example_runs(python)


def assert_first_example_runs(python: Path) -> None:
    program, *_ = examples("docs/reference/python.md")
    assert len(program.splitlines()) <= 10
    seller, buyer = run(python, "-c", program).splitlines()
    assert (seller.split()[0], "Decimal('999950')" in seller) == ("broker-1", True)
    assert (buyer.split()[0], "Decimal('1000050')" in buyer) == ("broker-2", True)

"""Builds the one extension, p2pledger._core, from Cython and C, and adds the manual. The rest is in pyproject.toml.

The extension is optional. Where there is no C compiler, or the sources do not compile, the installation goes
on and the package runs on p2pledger/_reference/: same results, far slower. A compiler that is too old for C23 is an
error. Environment variables:

  P2PLEDGER_REQUIRE_CORE=1               a core that cannot be built is an error (the Makefile and CI set it)
  P2PLEDGER_REQUIRE_CORE=0               goes on without the core even if the compiler is too old
  P2PLEDGER_SANITIZE=address,undefined   builds with these sanitizers, for test runs only
  P2PLEDGER_WITHOUT_AVX512=1             a core that never uses AVX-512, built in two thirds of the time; the Makefile
                                         sets it where the processor has none
  CFLAGS=-g                              keeps debug data, which makes the library seven times as large

There are no -march flags on purpose: each kernel file names its own CPU level by a pragma and dispatch.c
chooses at run time, so that one build runs on every machine of its architecture.
"""

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from glob import glob
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

CORE_SOURCE = "p2pledger/_core.pyx"
NATIVE = "p2pledger/native"
MANUAL = (
    "*.md",
    "docs/**/*.md",
    "examples/*.py",
    "examples/ethereum/*.*",
    "examples/service/*.*",
    "deploy/*.service",
    "deploy/alerts.yaml",
    "deploy/dashboard.json",
)
"""The pages, and the files that they tell a user to run or install."""

require_core = os.environ.get("P2PLEDGER_REQUIRE_CORE", "0") not in ("", "0")
may_lack_core = os.environ.get("P2PLEDGER_REQUIRE_CORE") == "0"
sanitizers = os.environ.get("P2PLEDGER_SANITIZE", "")
without_avx512 = os.environ.get("P2PLEDGER_WITHOUT_AVX512", "0") not in ("", "0")


def core_extension() -> Extension:
    """The extension with all C files of the native folder; headers count as dependencies only."""
    # Whatever CFLAGS says: ed25519_fma.h counts on how doubles are rounded. Clang contracts by default.
    compile_args = ["-std=c23", "-O3", "-fno-fast-math", "-ffp-contract=off", "-fvisibility=hidden"]
    compile_args.append("-Wno-unreachable-code")  # Python asks clang for this warning, which flags constant conditions
    link_args = []
    if "-g" not in os.environ.get("CFLAGS", ""):
        compile_args.append("-g0")  # Python hands on the flags of its own build, -g among them
        if not sanitizers:
            link_args.append("-Wl,-S")  # the compiler's own library may have debug data too
    if without_avx512:
        compile_args.append("-DP2L_WITHOUT_AVX512")
    if sanitizers:
        flag = f"-fsanitize={sanitizers}"
        compile_args += [flag, "-DP2L_DEBUG", "-fno-sanitize-recover=all", "-fno-omit-frame-pointer", "-g1", "-O1"]
        link_args += [flag]
    return Extension(
        "p2pledger._core",
        sources=[CORE_SOURCE, *sorted(glob(f"{NATIVE}/**/*.c", recursive=True))],
        depends=sorted([*glob(f"{NATIVE}/binding/*.pxi"), *glob(f"{NATIVE}/**/*.h", recursive=True)]),
        include_dirs=[NATIVE],
        extra_compile_args=compile_args,
        extra_link_args=link_args,
        # Also tells setuptools, at the end of an editable build, not to miss a library that was not made.
        optional=not require_core,
    )


def optimisation(source: str) -> list[str]:
    """What this file needs instead of -O3: kernels that run here do, and the compiler spends its time on them alone."""
    if sanitizers:
        return []
    if without_avx512 and "avx512" in source:
        return ["-O0"]  # compiled all the same, so that a fault in it is seen on every machine
    # What Cython writes checks arguments and calls.
    return ["-O1"] if source.endswith("_core.c") else []


def is_too_old(compiler: list[str]) -> bool:
    """Return whether this command compiles C, but not C23."""

    def compiles(source: str, *options: str) -> bool:
        command = [*compiler, *options, "-fsyntax-only", "-xc", "-"]
        return subprocess.run(command, input=source, capture_output=True, text=True).returncode == 0

    c23 = "#include <stdckdint.h>\nstatic_assert(__STDC_VERSION__ >= 202311L);\n"
    return shutil.which(compiler[0]) is not None and compiles("int any;\n") and not compiles(c23, "-std=c23")


class BuildCore(build_ext):
    """Builds the extension or, unless it is required, says why not and goes on."""

    def finalize_options(self) -> None:
        super().finalize_options()
        # Time stamps know nothing of another compiler, of sanitizers, or of a build that was interrupted.
        self.force = True
        # setuptools hides `inplace` while it builds, and copies to the source folder afterwards.
        self.is_in_place = bool(self.inplace)

    def build_extensions(self) -> None:
        """As setuptools does, but with a compiler for each processor."""
        # pip hides the output of a build that succeeds, so nobody would learn why the nodes have become slow.
        if not may_lack_core and is_too_old(self.compiler.compiler_so):
            sys.exit(
                f"p2pledger: {self.compiler.compiler_so[0]} is too old for the core, which is written in C23. "
                "Install GCC 16 or clang 22, and name it as in CC=clang-22. "
                "P2PLEDGER_REQUIRE_CORE=0 installs the far slower reference core instead."
            )
        compile_in_turn = self.compiler.compile

        def compile_one(source: str, extra_postargs: list[str], **options: object) -> list[str]:
            return compile_in_turn([source], extra_postargs=[*extra_postargs, *optimisation(source)], **options)

        def compile_side_by_side(sources: list[str], **options: object) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return [made for one in pool.map(partial(compile_one, **options), sources) for made in one]

        self.compiler.compile = compile_side_by_side
        super().build_extensions()

    def build_extension(self, ext: Extension) -> None:
        try:
            super().build_extension(ext)
        # Anything at all may go wrong in a foreign tool chain: a missing compiler, a missing Python.h, a
        # Cython that refuses the file. None of it may stop an installation that can do without.
        except Exception as failure:
            if require_core:
                raise
            # A library left over from older sources would be worse than none.
            Path(self.get_ext_fullpath(ext.name)).unlink(missing_ok=True)
            if self.is_in_place or self.editable_mode:
                for leftover in Path("p2pledger").glob("_core.*.so"):
                    leftover.unlink()
            print(
                f"\np2pledger: the compiled core could not be built ({type(failure).__name__}: {failure}).\n"
                "p2pledger: the installation goes on; the package will run the REFERENCE CORE in plain\n"
                "p2pledger: Python, with the same results but far slower; `p2pledger node version` says which.\n",
                file=sys.stderr,
            )


class BuildWithManual(build_py):
    """Copies the manual into the package, for ``p2pledger docs``. An editable install reads the checkout's."""

    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        manual = Path(self.build_lib, "p2pledger", "_manual")
        shutil.rmtree(manual, ignore_errors=True)
        for page in (file for pattern in MANUAL for file in Path().glob(pattern)):
            (manual / page).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(page, manual / page)


setup(
    ext_modules=[core_extension()] if Path(CORE_SOURCE).exists() else [],
    cmdclass={"build_ext": BuildCore, "build_py": BuildWithManual},
)

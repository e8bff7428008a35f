"""The documentation tells the truth: the commands it marks as runnable are run.

A fenced block is run when the line before its fence is the comment `<!-- runnable -->`:

    ```console     lines that begin with "$ " are commands, a backslash continues one; the rest is output
    ```sh          every line is part of a script
    ```python      the block is a program

A block of commands that is not run says why: `<!-- not run: it takes hours -->`.

All marked blocks of one document run in their order, in one shell, in one empty folder that is also the home
folder; the first command that fails is named with its line. Output is not compared: it holds figures that
differ from run to run, and what commands print is held by the tests of the command line.
"""

import re
from pathlib import Path

import pytest

from tests.documented_commands import DOCUMENTS, MARKED_BLOCK, REPOSITORY, RUN_ELSEWHERE, commands, run_all


def page_case(path: Path):
    """``make test-slow`` runs the README and the tutorials, and ``make test-docs`` all pages."""
    name = path.relative_to(REPOSITORY).as_posix()
    is_tutorial = name == "README.md" or name.startswith("docs/start/")
    return pytest.param(path, id=name, marks=() if is_tutorial else pytest.mark.full_size)


@pytest.mark.slow
@pytest.mark.parametrize(
    "path",
    [
        page_case(path)
        for path in DOCUMENTS
        if path.name not in RUN_ELSEWHERE and MARKED_BLOCK.search(path.read_text("utf-8"))
    ],
)
def test_marked_commands_run(path: Path, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    if path.name == "README.md":
        request.getfixturevalue("new_interpreters")
    found = commands(path.read_text(encoding="utf-8"))
    assert found, "a mark is misspelt, or stands before no block"
    status, output = run_all(found, tmp_path)
    assert status == 0, f"{path.relative_to(REPOSITORY)} ended with {status}:\n{output}"


@pytest.mark.parametrize("path", DOCUMENTS, ids=lambda path: path.relative_to(REPOSITORY).as_posix())
def test_commands_are_run_or_say_why_not(path: Path) -> None:
    """A mark that is misspelt or forgotten would leave commands untested without a word."""
    text = path.read_text(encoding="utf-8")
    unmarked = [
        text.count("\n", 0, block.start()) + 1
        for block in re.finditer(r"^```(\w*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
        if (block[1] in ("console", "sh", "bash", "python") or re.search(r"^\$ ", block[2], re.MULTILINE))
        and not re.search(r"^<!-- (runnable|not run: .+) -->\n+\Z", text[: block.start()], re.MULTILINE)
    ]
    assert unmarked == []


SAMPLE = """\
Some words.

<!-- runnable -->
```console
$ echo one \\
    two
one two
$ test -z "$(ls)"
```

```console
$ not-marked
```

<!-- runnable -->
```python
print("it's", 3)
```
"""


def test_commands_are_found_with_their_lines() -> None:
    assert [(command.line, command.script) for command in commands(SAMPLE)] == [
        (5, "echo one \\\n    two"),
        (8, 'test -z "$(ls)"'),
        (17, "python -c 'print(\"it'\"'\"'s\", 3)\n'"),
    ]


def test_commands_run_in_order(tmp_path: Path) -> None:
    assert run_all(commands(SAMPLE), tmp_path) == (0, "one two\nit's 3\n")


def test_the_line_of_a_failing_command_is_named(tmp_path: Path) -> None:
    status, output = run_all(commands(SAMPLE.replace("test -z", "test -n")), tmp_path)
    assert status != 0
    assert "failed: line 8" in output


def test_an_unknown_language_is_an_error() -> None:
    with pytest.raises(ValueError, match="cobol"):
        commands("<!-- runnable -->\n```cobol\nSTOP RUN.\n```\n")

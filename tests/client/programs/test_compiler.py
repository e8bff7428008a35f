"""The compiler on wrong and hostile sources."""

import subprocess
import sys
from importlib import metadata

import pytest

from p2pledger import core
from p2pledger.client.programs.compiler import TEMPLATE_FOLDER, compile_file, compile_source, template
from p2pledger.client.programs.values import AbiCoder
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.values import Names

FUNCTION = "@external\ndef f(amount: uint256):\n    pass\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "words"),
    [
        ("@external\ndef f():\n    self.x = 1  # \x1b[2J\n", r"jar, line 3: self.x = 1  # \\x1b\[2J"),
        (f'"""\n@custom:units amount: cash\n"""\n{FUNCTION}', "amount in f has no unit: cash is not"),
        (f'"""\n@custom:units amuont: price\n"""\n{FUNCTION}', "names amuont, which is not a numeric parameter"),
        (f'"""\n@custom:units amount: price; amount: rate\n"""\n{FUNCTION}', "gives amount two units"),
        (FUNCTION.replace("pass", '"""\n    @custom:units amount: price\n    """\n    pass'), "first docstring"),
        (
            f'# pragma enable-decimals\n"""\n@custom:units amount: CNY@ICBC\n"""\n{FUNCTION}'.replace(
                "uint256", "decimal"
            ),
            "amount in f is a decimal",
        ),
        (FUNCTION.replace("uint256", "decimal"), "Add the line '# pragma enable-decimals'"),
        (f"import secret\n{FUNCTION}", "A program is one file"),
        (f"from . import secret\n{FUNCTION}", "A program is one file"),
    ],
)
def test_an_error_gives_its_location_and_no_file_is_read(source, words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secret.vy").write_text("KEY: constant(uint256) = 7\n")
    with pytest.raises(InvalidInput, match=words) as raised:
        compile_source(source.encode(), "jar")
    assert raised.value.code == "compile_error"


@pytest.mark.slow
def test_an_error_can_have_decimals():
    source = """# pragma enable-decimals
'''
@custom:units share: rate
@custom:errors TooLow(decimal share, decimal[2] prices)
'''
@external
def f():
    prices: decimal[2] = [1.5, -2.0]
    raw_revert(abi_encode(0.125, prices, method_id=method_id("TooLow(int168,int168[2])")))
"""
    coder = AbiCoder(compile_source(source.encode(), "jar").interface, Names())
    words = (each.to_bytes(32, "big", signed=True) for each in (125 * 10**7, 15 * 10**9, -2 * 10**10))
    output = core.keccak256(b"TooLow(int168,int168[2])")[:4] + b"".join(words)
    assert coder.describe_failure(output, "") == "TooLow(share=12.5%, prices=[1.5, -2])"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_windows_is_the_same_program(encoding, tmp_path):
    escrow = template("escrow")
    (tmp_path / "escrow.vy").write_text(escrow.source.decode(), encoding=encoding, newline="\r\n")
    assert compile_file(tmp_path / "escrow.vy") == escrow


@pytest.mark.parametrize(
    ("source", "words"),
    [(b"\n# Geb\xfchr\n", "line 2.*not UTF-8"), (b"# a comment\rhidden: uint256\n", "carriage return")],
)
def test_a_source_is_utf_8_with_line_feeds(source, words):
    with pytest.raises(InvalidInput, match=words):
        compile_source(source, "jar")


def test_without_the_extra_only_templates_compile(monkeypatch):
    def missing(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "version", missing)
    assert compile_file(TEMPLATE_FOLDER / "escrow.vy") == template("escrow")
    with pytest.raises(InvalidInput, match=r"pip install 'p2pledger\[vyper\]'") as raised:
        compile_source(FUNCTION.encode(), "jar")
    assert raised.value.code == "missing_extra"


@pytest.mark.slow
def test_neither_a_node_nor_the_library_loads_the_tools():
    script = "import sys, p2pledger.engine.server.hosting.process, p2pledger.sync\n"
    script += "print({'vyper', 'eth_abi'} & set(sys.modules))"
    assert (
        subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "set()\n"
    )

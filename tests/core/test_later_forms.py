"""Operations of later rules versions, and those that grew, which both cores tell from those of version 1.

The made-up operation here is no part of the ledger. The reference gets its form for one test; of the C core the scan is
compiled anew with the files that `make forms` would write for it.
"""

import random
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, ClassVar

import pytest

from p2pledger import _reference
from p2pledger.primitives.chain.transactions import OPERATIONS, Define
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.parties import RegisterParty
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName
from p2pledger.primitives.schema.forms import Form, ListOf, Operation, Text, since, within
from tests.core import builders as b
from tests.core import form_values
from tests.core.test_forms import NATIVE, later_forms, later_header, later_module, written_files

CODE, VERSION, GROWN = 200, 3, 4
PARTS = (NATIVE / "messagepack.c", NATIVE / "allocator.c")
PROGRAM = """
#include "scan.c"
#include <stdio.h>
/* Names and digests are not asked for. */
void p2l_sha256_messages(const uint8_t *t, size_t n, const struct p2l_message *m, size_t c)
{
    (void)t, (void)n, (void)m, (void)c;
}
void p2l_sha256_tagged(const char t[8], const uint8_t *d, size_t n, uint8_t h[32])
{
    (void)t, (void)d, (void)n, (void)h;
}
int main(void)
{
    static uint8_t data[1 << 16], network[8];
    const struct p2l_limits limits = {1, 8, 8, sizeof data, 8};
    struct p2l_columns columns;
    size_t size = fread(network, 1, 8, stdin) == 8 ? fread(data, 1, sizeof data, stdin) : 0;
    int refusal;
    p2l_columns_init(&columns, data, size);
    if (p2l_transactions_scan(&columns, &size, 1, network, &limits, &refusal) != P2L_OK)
        return 1;
    printf("%s %u ", p2l_refusal_name(refusal), columns.rules_version);
    printf("%u", columns.count > 0 ? columns.rows[0].rules_version : 0);
    p2l_columns_free(&columns);
    return 0;
}
"""


@dataclass(frozen=True, slots=True)
class Gather(Operation):
    code: ClassVar[int] = CODE
    form: ClassVar[Form] = (
        fields.Account("taker"),
        ListOf("amounts", fields.Amount("amount"), least=1, most=4),
        Text("why"),
    )
    rules_version: ClassVar[int] = VERSION
    taker: bytes
    amounts: tuple[int, ...]
    why: str


@dataclass(frozen=True, slots=True)
class WiderLock(Operation):
    """What `lock` would be if a later version had added two fields to it."""

    code: ClassVar[int] = 2
    account: Account
    asset: AssetName
    amount: Amount
    controller: Account
    why: Annotated[str, within(0, 8), since(GROWN)] = ""
    days: Annotated[tuple[int, ...], within(0, 2), since(GROWN)] = ()


GATHER = Gather(b.account("a"), (1, 2), "all")
LOCK = (2, b.account("a"), b.asset("XAU"), 1, b.account("b"))
TRANSFER = [1, b.account("a"), b.account("b"), b.asset("XAU"), 1]
CASES = [
    ([TRANSFER], "none", 1),
    ([GATHER.values()], "none", VERSION),
    ([TRANSFER, GATHER.values(), TRANSFER], "none", VERSION),
    ([(*GATHER.values()[:-1], "")], "bad_form", 0),
    ([GATHER.values()[:-1]], "bad_form", 0),
    ([LOCK], "none", 1),
    ([(*LOCK, "", (1,))], "none", GROWN),
    ([(*LOCK, "why", ())], "none", GROWN),
    ([LOCK, GATHER.values(), (*LOCK, "why", ())], "none", GROWN),
    ([(*LOCK, "", ())], "bad_form", 0),
    ([(*LOCK, "why")], "bad_form", 0),
    ([(*LOCK, "too long!", ())], "bad_form", 0),
    ([(CODE + 1, 1)], "unknown_operation", 0),
    ([(CODE - 1, 1)], "unknown_operation", 0),
]


MADE_UP = {2: WiderLock, CODE: Gather}


def signed(operations: list[object]) -> bytes:
    return b.pack(b.signed(b.body(operations, b.account("a")), ["a"]))


def test_an_operation_of_a_later_version_changes_no_file_of_version_1() -> None:
    before, after = written_files(OPERATIONS), written_files({**OPERATIONS, CODE: Gather})
    assert {path.name for path in after if before[path] != after[path]} == {"forms_later.h", "_forms_later.py"}


def test_what_grew_is_written_in_the_first_form_that_holds_it() -> None:
    small, large = WiderLock(*LOCK[1:]), WiderLock(*LOCK[1:], "why")
    assert (small.values(), large.values()) == (LOCK, (*LOCK, "why", ()))
    assert [one.needed_rules() for one in (small, large, GATHER)] == [1, GROWN, VERSION]
    assert WiderLock.complete(LOCK) == (*LOCK, "", ())
    assert WiderLock.complete(large.values()) == large.values()
    with pytest.raises(PeerFault, match="first form that holds it"):
        WiderLock.complete((*LOCK, "", ()))


@pytest.mark.parametrize("kind", [Define, RegisterParty])
def test_a_name_of_more_than_64_bytes_needs_rules_version_4(kind: type[Operation]) -> None:
    at = [field.name for field in kind.form].index("name")
    for name, version in (("x" * 64, 1), ("中" * 21 + "xx", 4), ("x" * 200, 4)):
        values = form_values.values(kind.form, random.Random(1))
        values[at] = name
        assert kind(*values).needed_rules() == version


def test_every_operation_of_the_ledger_says_since_when_it_is_there() -> None:
    assert all(kind.rules_version >= 1 for kind in OPERATIONS.values())


def test_the_reference_tells_the_version(monkeypatch: pytest.MonkeyPatch) -> None:
    scope: dict[str, object] = {}
    exec(later_module(later_forms(MADE_UP)), scope)
    monkeypatch.setattr(_reference.scan, "LATER_FORMS", scope["LATER_FORMS"])
    for operations, refusal, version in CASES:
        columns, refused = _reference.scan_transactions([signed(operations)], b.NETWORK, b.LIMITS)
        assert [code for _, code in refused] == ([] if refusal == "none" else [refusal])
        assert columns.rules_version == max(version, 1)
        assert not version or columns.rules_version_of(0) == version
    both, _ = _reference.scan_transactions([signed(CASES[1][0]), signed(CASES[0][0])], b.NETWORK, b.LIMITS)
    assert (both.rules_version, both.rules_version_of(0), both.rules_version_of(1)) == (VERSION, VERSION, 1)


@pytest.mark.skipif(shutil.which("gcc") is None, reason="no C compiler")
def test_the_c_core_tells_the_version(tmp_path: Path) -> None:
    shutil.copy(NATIVE / "scan.c", tmp_path)
    (tmp_path / "generated").mkdir()
    (tmp_path / "generated" / "forms_later.h").write_text(later_header(later_forms(MADE_UP)))
    (tmp_path / "program.c").write_text(PROGRAM)
    subprocess.run(["gcc", "-std=c11", f"-I{NATIVE}", "program.c", *PARTS, "-o", "program"], cwd=tmp_path, check=True)
    for operations, refusal, version in CASES:
        given = b.NETWORK + signed(operations)
        told = subprocess.run([tmp_path / "program"], input=given, capture_output=True, check=True).stdout
        assert told.decode().split() == [refusal, str(max(version, 1)), str(version)], operations

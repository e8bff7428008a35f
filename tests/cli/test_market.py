"""The market from the command line: operations as commands made from their forms, what is read, and proofs."""

import json
from pathlib import Path

import pytest

from p2pledger.cli.layout import AFTER_REFUSAL
from p2pledger.cli.output import print_refusal
from p2pledger.cli.trading.market import operation_command
from p2pledger.client.access.consortium import load_genesis
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.options import option_of
from p2pledger.primitives.reasons import NEEDED_EARLIER, Reason
from p2pledger.primitives.schema.amendments import stated_fields
from p2pledger.primitives.schema.schemas import operation_name
from tests.cli.commands import Command

BOND, SHARE, CASH = "CND100000017@CSDC", "CNE100000007@CSDC", "CNY@ICBC"


def test_every_operation_is_a_command_that_explains_its_fields(p2pledger: Command) -> None:
    for code in (1, 7, 13, 35, 37, 50, 65, 80, 82):  # with fields of every kind
        kind = OPERATIONS[code]
        explained = p2pledger(*kind.command.path.split(), "--help")
        assert explained.code == 0, explained.talk
        for item in stated_fields(kind):
            assert f"{option_of(operation_name(kind), item)} " in explained.data
    # An example has to be one: names of assets are not written small.
    assert "An asset such as DE0005140008@CSDC or CNY@ICBC." in " ".join(
        p2pledger("tx", "raw", "transfer", "--help").data.split()
    )


@pytest.mark.parametrize(
    ("spelling", "line"),
    [
        ("netting join", "--terms NUMBER The version of the market's terms that the member accepts. At least 1."),
        ("netting join", "--by PARTY The member's account. [required]"),
        ("netting join", "cover of this value. Kept if omitted; at first: 0."),
        ("account escrow open", "--expires TIME Required: the deadline"),
        ("account escrow open", "--signers PARTY,... Condition: the accounts of which --threshold must sign"),
        ("repo open", "--start-date DATE The purchase date. Default: today."),
    ],
)
def test_an_option_shows_its_meaning_and_default(p2pledger: Command, spelling: str, line: str) -> None:
    assert line in " ".join(p2pledger(*spelling.split(), "--help").data.split())


@pytest.mark.slow
def test_no_help_of_an_operation_has_markup() -> None:
    for kind in OPERATIONS.values():
        made = operation_command(operation_name(kind))
        assert "`" not in "".join([made.help, *(option.help or "" for option in made.params)]), kind


@pytest.mark.parametrize(
    ("arguments", "what"),
    [
        (("transfr",), "Did you mean 'transfer'?"),
        (("transfer", "--source", "broker-1"), "Missing option"),
        (("transfer", "--sourc", "broker-1"), "No such option"),
    ],
)
def test_wrong_usage_is_told_with_what_was_meant(p2pledger: Command, arguments: tuple[str, ...], what: str) -> None:
    for more in ((), ("--json",)):
        done = p2pledger("tx", "raw", *arguments, *more)
        assert done.code == 2
        assert what in done.talk


@pytest.mark.slow
def test_fields_are_judged_before_anything_is_sent(p2pledger: Command, place: tuple[str, str]) -> None:
    fields = {"source": "broker-1", "target": "broker-2", "asset": SHARE, "amount": "5"}
    for name, text, hint in (
        ("source", "brokr-1", "Did you mean broker-1?"),
        ("amount", "1.5", "0 decimals"),
        ("amount", "many", "not an amount"),
        ("asset", "nothing", "INSTRUMENT@REGISTER"),
    ):
        given = {**fields, name: text}
        done = p2pledger("tx", "raw", "transfer", *(f"--{key}={value}" for key, value in given.items()), *place)
        assert (done.code, done.data) == (2, ""), done.talk
        assert hint in done.talk


@pytest.mark.slow
def test_a_calendar_knows_its_zone_and_a_refused_day_names_the_next_one(
    p2pledger: Command, young_place: tuple[str, str]
) -> None:
    hours = ("--opening-time", "08:00", "--cut-off-time", "18:00", "--settlement-time", "16:00")
    made = p2pledger(
        "market", "calendar", "set", "--by", "CCDC", "--name", "XETRA", "--zone", "Europe/Berlin",
        "--weekend", "sat,sun",
        "--half-days", "2098-12-24 12:30, 2098-12-31 12:30", "--late", "refuse", *hours, *young_place,
    )  # fmt: skip
    assert made.code == 0, made.talk
    assert "Europe/Berlin is +0" in made.talk
    assert "changes of the clock until 21" in made.talk
    refused = p2pledger(
        "instruction", "enter", "--by", "broker-1", "--origin", "party", "--trade-date", "2026-01-05",
        "--settlement-date",
        "2099-01-03", "--calendar", "XETRA", "--tolerance", 0, "--leg-count", 1,
        "--legs", f"broker-1,broker-2,{BOND},1", "--json", *young_place,
    )  # fmt: skip
    assert refused.code == 1
    assert refused.values["rule"] == "calendar XETRA: next open day Monday 2099-01-05"
    nowhere = p2pledger(
        "market",
        "calendar",
        "set",
        "--by",
        "CCDC",
        "--name",
        "X",
        "--zone",
        "Berlin",
        "--late",
        "refuse",
        *hours,
        *young_place,
    )
    assert (nowhere.code, "Did you mean Europe/Berlin?" in nowhere.talk) == (2, True)


@pytest.mark.slow
def test_a_trade_from_its_instruction_to_its_settlement(p2pledger: Command, place: tuple[str, str]) -> None:
    [held] = [
        line for line in p2pledger("holdings", "broker-1", "--json", *place).values["holdings"] if line["asset"] == BOND
    ]
    legs = f"broker-1,broker-2,{BOND},100;broker-2,broker-1,{CASH},10125.50"
    entered = p2pledger(
        "instruction", "enter", "--by", "broker-1", "--origin", "party", "--counterparty", "broker-2", "--reference",
        "T-1", "--trade-date", "2026-01-05", "--settlement-date", "2099-01-05", "--tolerance", 0, "--leg-count", 2,
        "--legs", legs, "--json", *place,
    )  # fmt: skip
    assert entered.code == 0, entered.talk
    trade = entered.values["object"]
    assert (entered.values["operation"], entered.values["reason"], entered.values["rule"]) == ("instruct", "ok", "")

    shown = p2pledger("instruction", "show", trade, "--json", *place).values
    assert (shown["line"]["matching"], shown["line"]["settlement"], shown["legs_wanted"]) == ("unmatched", "pending", 2)
    assert [leg["asset"] for leg in shown["legs"]] == [BOND, CASH]
    assert [moment["height"] > 0 for moment in shown["moments"]] == [True, False, False]
    waiting = p2pledger("party", "tasks", "broker-2", "--json", *place).values["lines"]
    assert [(line["what"], line["reference"]) for line in waiting] == [("affirm", trade)]
    told = p2pledger("party", "tasks", "broker-2", *place)
    assert "affirm" in told.data
    assert "instruction affirm --legs" in told.talk

    early = ("instruction", "lock", "--instruction", trade, "--by", "broker-2")
    asked = p2pledger(*early, "--simulate", "--json", *place)
    assert (asked.code, asked.values["simulated"], asked.values["reason"]) == (1, True, "not_matched")
    assert asked.values["rule"] == "1 of 2 have affirmed"
    told = p2pledger(*early, *place)
    assert (told.code, told.data.startswith("refused: not_matched")) == (1, True)
    assert "rule:  1 of 2 have affirmed" in told.talk

    affirm = ("instruction", "affirm", "--instruction", trade, "--by", "broker-2", "--legs", shown["digest"])
    assert p2pledger(*affirm, *place).code == 0
    assert p2pledger(*early, *place).code == 0
    assert "irrevocable  height" in p2pledger("instruction", "show", trade, *place).data
    forecast = p2pledger("instruction", "simulate", trade, "--json", *place)
    assert (forecast.code, forecast.values["is_locked"], forecast.values["rule"]) == (0, True, "")
    assert p2pledger("instruction", "simulate", trade, *place).data.startswith("it will settle at 2099-01-05")
    refused = p2pledger("instruction", "cancel", "--instruction", trade, "--by", "broker-1", "--json", *place)
    assert (refused.code, refused.values["reason"]) == (1, "irrevocable")
    [line] = p2pledger("instruction", "list", "--party", "broker-1", "--json", *place).values["lines"]
    assert (line["id"], line["matching"], line["reference"]) == (trade, "matched", "T-1")
    assert "T-1" in p2pledger("instruction", "list", *place).data
    # What the list shows of an identifier is enough to look at it.
    assert trade in p2pledger("instruction", "show", trade[:16], *place).data
    assert trade in p2pledger("instruction", "show", "T-1", *place).data
    nothing = p2pledger("instruction", "show", "T-9", *place)
    assert (nothing.code, "there is no instruction T-9" in nothing.talk) == (2, True)
    nobody = p2pledger("instruction", "simulate", f"{int(trade[:4], 16) ^ 1:04x}", *place)
    assert (nobody.code, "there is no instruction" in nobody.talk) == (2, True)

    buckets = p2pledger("account", "positions", "broker-1", "--json", *place).values["lines"]
    [bond] = [line for line in buckets if line["asset"] == BOND]
    assert [(each["bucket"], each["amount"], each["what"]) for each in bond["buckets"]] == [
        ("free", held["free"] - 100, ""), ("settling", 100, "instruction"),
    ]  # fmt: skip
    assert "settling" in p2pledger("account", "positions", "broker-1", *place).data


@pytest.mark.slow
def test_somebody_new_signs_with_his_own_key(p2pledger: Command, place: tuple[str, str]) -> None:
    made = p2pledger("keys", "new", Path(place[1]) / "keys" / "fund.json", "--json").values
    opened = p2pledger(
        "account", "open", "--opener", "CSDC", "--policy", f"1 of {made['public_key']}", "--json", *place
    ).values
    account = opened["object"]
    registered = p2pledger(
        "party", "register", "--sponsor", "CSDC", "--party", account, "--name", "Harvest Fund", "--lei",
        "300300HARVESTFUND039", "--country", "CN", "--roles", "investor", *place,
    )  # fmt: skip
    assert registered.code == 0, registered.talk
    give = ("tx", "raw", "transfer", "--asset", SHARE, "--amount")
    assert p2pledger(*give, 10, "--source", "broker-1", "--target", "Harvest Fund", *place).code == 0
    back = p2pledger(*give, 4, "--source", "Harvest Fund", "--target", "broker-1", *place)
    assert back.code == 0, back.talk
    [line] = p2pledger("account", "positions", "Harvest Fund", "--json", *place).values["lines"]
    assert (line["asset"], line["total"]) == (SHARE, 6)
    # Whose key is not here cannot be signed for, whatever one would like.
    absent = f"1 of {Keypair.generate().checked_public_key}"
    other = p2pledger("account", "open", "--opener", "CSDC", "--policy", absent, "--json", *place).values
    stranger = p2pledger(*give, 1, "--source", other["object"], "--target", "broker-1", *place)
    assert stranger.code == 2
    assert "its keys are not available here" in stranger.talk
    forced = p2pledger(*give, 1, "--source", other["object"], "--target", "broker-1", "--sign", "broker-1", *place)
    assert (forced.code, "unauthorised" in forced.data) == (1, True)
    assert "rule:  who signs transfer\n  next:  Omit --sign" in forced.talk
    # A refused operation has created nothing.
    unsigned = ("account", "open", "--opener", "CSDC", "--policy", absent, "--sign", "broker-1", "--json")
    for simulate in ((), ("--simulate",)):
        refused = p2pledger(*unsigned, *simulate, *place).values
        assert (refused["reason"], refused["object"]) == ("unauthorised", "")


@pytest.mark.slow
def test_who_may_do_what_and_which_rule_says_so(p2pledger: Command, place: tuple[str, str]) -> None:
    question = ("party", "permissions", "explain", "--what", "describe", "--asset", "CND100000017@CCDC", "--who")
    refused = p2pledger(*question, "CSDC", *place)
    assert refused.code == 1
    assert refused.data.startswith("refused by: depositories write in their own register only\n")
    allowed = p2pledger(*question, "CCDC", "--json", *place)
    assert (allowed.code, allowed.values["is_allowed"], allowed.values["roles"]) == (0, True, ["depository"])
    open_to_all = p2pledger("party", "permissions", "explain", "--who", "CSDC", "--what", "transfer", *place)
    assert "leaves it to those who sign" in open_to_all.data
    unknown = p2pledger("party", "permissions", "explain", "--who", "CSDC", "--what", "descibe", *place)
    assert (unknown.code, "Did you mean describe?" in unknown.talk) == (2, True)


@pytest.mark.slow
def test_a_proof_is_checked_far_from_any_node(p2pledger: Command, young_place: tuple[str, str], tmp_path: Path) -> None:
    file = tmp_path / "holding.proof"
    lock = ("account", "lock", "--account", "broker-2", "--asset", SHARE, "--amount", 400, "--controller", "CSDC")
    assert p2pledger(*lock, *young_place).code == 0
    made = p2pledger("proof", "holdings", "broker-2", SHARE, "--out", file, "--json", *young_place)
    assert made.code == 0, made.talk
    assert (made.values["encumbered"], made.values["obstacles"]) == (400, [])
    known = load_genesis(Path(young_place[1])).hash.hex()
    check = ("proof", "verify", file, "--genesis", known, "--directory", tmp_path)
    good = p2pledger(*check, "--amount", 500, "--json").values
    assert (good["ok"], good["unencumbered"], good["genesis_known"]) == (True, True, True)
    assert "500 CNE100000007@CSDC: unencumbered" in p2pledger(*check, "--amount", 500).data
    much = p2pledger(*check, "--amount", good["free"] + 1)
    assert (much.code, "NOT unencumbered: only" in much.data) == (1, True)
    other = p2pledger("proof", "verify", file, "--genesis", "ab" * 32, "--json")
    assert (other.code, other.values["reason"]) == (1, "wrong_genesis")
    data = bytearray(file.read_bytes())
    data[-40] ^= 1
    file.write_bytes(data)
    spoiled = p2pledger(*check)
    assert (spoiled.code, "proves nothing" in spoiled.data) == (1, True)
    assert p2pledger("proof", "verify", tmp_path / "nowhere").code == 2


@pytest.mark.slow
def test_the_other_views_in_words_and_as_json(p2pledger: Command, place: tuple[str, str]) -> None:
    supply = p2pledger("money", "supply", "--json", *place).values
    assert [(line["asset"], line["kind"]) for line in supply["lines"]] == [(CASH, "other")]
    assert CASH in p2pledger("money", "supply", *place).data
    investor = p2pledger("party", "investor", "broker-3", "--as", "CCDC", "--json", *place).values
    assert {line["register"] for line in investor["lines"]} == {"CCDC"}
    assert (
        "depositories see their own register" in p2pledger("party", "investor", "broker-3", "--as", "CCDC", *place).talk
    )
    denied = p2pledger("party", "investor", "broker-3", "--as", "broker-1", "--json", *place)
    assert (denied.code, denied.values["code"]) == (2, "not_entitled")
    through = p2pledger("account", "look-through", "broker-3", SHARE, "--as", "CSDC", "--json", *place).values
    assert [line["name"] for line in through["lines"]] == ["broker-3"]
    assert "broker-3" in p2pledger("account", "look-through", "broker-3", SHARE, "--as", "CSDC", *place).data
    cells = p2pledger("account", "orders", "table", "--json").values["cells"]
    assert {"bucket": "free", "power": "freeze", "outcome": "effective now"} in cells
    assert "| settling" in p2pledger("account", "orders", "table").data
    assert p2pledger("account", "orders", "list", "--json", *place).values["lines"] == []
    assert p2pledger("account", "orders", "list", "--party", "broker-3", *place).code == 0
    report = p2pledger("market", "venue", "report", "CCDC", "--json", *place).values
    assert (report["settled"], report["lines"], report["next"]) == (0, [], "")
    assert "0 settled" in p2pledger("market", "venue", "report", "CCDC", *place).talk
    assert json.dumps(report)


@pytest.mark.slow
def test_a_block_shows_what_was_done_in_it(p2pledger: Command, place: tuple[str, str]) -> None:
    sent = p2pledger(
        "market", "offer", "place", "--by", "broker-3", "--gives", SHARE, "--gives-amount", 2, "--takes", CASH,
        "--takes-amount", "13000.00", "--lots", 1, "--expires", "2099-01-01T00:00:00Z", "--json", *place,
    ).values  # fmt: skip
    [row] = p2pledger("network", "block", "show", sent["height"], "--json", *place).values["operations"]
    assert (row["what"], row["from"], row["asset"], row["amount"]) == ("place offer", "broker-3", SHARE, "2")


def test_a_refused_early_lock_names_the_option_for_the_agreement(capsys: pytest.CaptureFixture[str]) -> None:
    print_refusal(Reason.NOT_PERMITTED, NEEDED_EARLIER, "lock_instruction")
    assert "--agreed-by" in "".join(capsys.readouterr())


def test_what_to_do_next_is_said_of_reasons_that_there_are() -> None:
    # A hint for a reason that there is not would never be seen.
    assert set(AFTER_REFUSAL) <= {reason.title for reason in Reason}


def test_an_old_price_is_not_answered_with_a_later_date(capsys):
    print_refusal(Reason.LATE, "priced before the ex-date of CND100000017@CSDC", "transfer")
    assert capsys.readouterr().err.endswith("Agree new terms\n")

"""How the keepers of registers close a network and open it again, and what the commands show meanwhile."""

from pathlib import Path

import pytest

from tests.cli.commands import Command

pytestmark = pytest.mark.slow


def test_a_network_is_closed_read_by_whom_it_concerns_and_opened_again(
    p2pledger: Command, young_place: tuple[str, str]
) -> None:
    place = young_place
    assert "0 of 3 keepers" in p2pledger("network", "readers", "show", *place).data
    assert p2pledger("holdings", "broker-1", "--as", "broker-2", *place).code == 0
    broker = p2pledger("network", "readers", "close", "broker-1", *place)
    assert (broker.code, "broker-1 keeps no register" in broker.talk) == (2, True)
    keys = [Path(place[1]) / "keys" / f"{name}.json" for name in ("CSDC", "CCDC", "ICBC")]
    for key in keys:
        key.rename(key.with_suffix(".away"))
    without = p2pledger("network", "readers", "close", *place)
    assert (without.code, "no register keeper's key is available here" in without.talk) == (2, True), without.talk
    for key in keys:
        key.with_suffix(".away").rename(key)
    alone = p2pledger("network", "readers", "close", "ICBC", *place)
    assert alone.code == 2
    assert "party claim trust" in alone.talk
    one = p2pledger("network", "readers", "close", "CSDC", "--json", *place)
    assert one.code == 0, one.talk
    assert "open: everybody reads everything (1 of 3" in one.talk
    again = p2pledger("network", "readers", "close", "CSDC", "--json", *place)
    assert (again.code, again.values["is_closed"]) == (0, False)
    assert p2pledger("network", "readers", "close", *place).code == 0
    assert p2pledger("network", "readers", "show", "--json", *place).values["is_closed"] is True

    traded = p2pledger("tx", "trade", "broker-1", "broker-2", "CND100000017@CSDC", 50, "CNY@ICBC", "5012.50", *place)
    assert traded.code == 0, traded.talk
    height = traded.data.split()[3]
    for command in (("holdings", "broker-1"), ("account", "positions", "broker-1"), ("party", "tasks", "broker-1")):
        assert p2pledger(*command, "--as", "broker-1", *place).code == 0
        refused = p2pledger(*command, "--as", "broker-2", *place)
        assert refused.code == 2
        assert "broker-2 may not read" in refused.talk
        assert p2pledger(*command, *place).code == 0, "the operator has the keys of the nodes"
    assert "CNY@ICBC" not in p2pledger("account", "positions", "broker-1", "--as", "CSDC", *place).data, (
        "that is ICBC's register"
    )
    for reader, count in (("", 1), ("broker-2", 1), ("broker-3", 0)):
        shown = p2pledger("network", "block", "show", height, "--json", *(("--as", reader) if reader else ()), *place)
        assert shown.values["transactions"] == count, reader

    assert p2pledger("network", "readers", "open", "CSDC", "CCDC", *place).code == 0
    assert p2pledger("holdings", "broker-1", "--as", "broker-2", *place).code == 0

"""A channel in a closed network, by commands and replicas, each party with only its own key."""

import json
import shutil

import pytest
import trio

import p2pledger as library
from p2pledger import sync
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.notation.operations import merge_lists
from p2pledger.primitives.notation.parser import parse_field
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME, Names
from p2pledger.replication import replicate
from tests.client.replica.journal import Journal


@pytest.mark.slow
def test_only_members_write_and_read_a_channel(p2pledger, tmp_path):
    folder, keys = tmp_path / "cluster", tmp_path / "keys"

    def as_only(member):
        for path in (folder / "keys").glob("*.json"):
            path.unlink()
        shutil.copy(keys / f"{member}.json", folder / "keys")

    def run(member, line):
        as_only(member)
        return p2pledger("party", "channel", *line.split(), "--directory", folder)

    async def replicated(member, by):
        async with (
            library.connect(folder, member=member) as ledger,
            replicate(ledger, Journal(), owner="broker-1", channel="store", by=by) as replica,
        ):
            if by:
                await replica.submit(b"\x00library")
            return (await replica.wait_for(2)).lines

    with sync.Cluster(1, seed=7, directory=folder, processes=False):
        shutil.copytree(folder / "keys", keys)
        assert p2pledger("network", "readers", "close", "--directory", folder).code == 0
        named = "--owner broker-1 --channel store"
        assert run("broker-1", f"open {named} --writers broker-2 --writers ICBC,CCDC --readers broker-3").code == 0
        assert "with --text" in run("broker-2", f"append --by broker-2 {named} --data hello").talk
        assert run("broker-2", f"append --by broker-2 {named} --data 00 --text hello").code == 2
        assert run("broker-2", f"append --by broker-2 {named} --text 你好").code == 0
        assert run("broker-3", f"append --by broker-3 {named} --data 00").code == 1
        for member, by in ("broker-2", "broker-2"), ("broker-3", ""):
            as_only(member)
            assert trio.run(replicated, member, by) == ["你好".encode(), b"\x00library"]
        listed = run("broker-3", "list broker-1 --as broker-3").data
        assert all(writer in listed for writer in ("broker-2", "ICBC", "CCDC"))
        assert "你好" in run("broker-3", "entries broker-1 store --as broker-3 --csv").data
        assert "\\x00library" in run("broker-3", "entries broker-1 store --as broker-3").data
        [last] = json.loads(run("broker-3", "entries broker-1 store --as broker-3 --last 1 --json").data)["entries"]
        assert (last["position"], last["data"]) == (2, b"\x00library".hex())

        assert json.loads(run("broker-4", "list broker-1 --as broker-4 --json").data)["lines"] == []
        assert run("broker-4", "entries broker-1 store --as broker-4").code == 2
        with pytest.raises(InvalidInput) as raised:
            trio.run(replicated, "broker-4", "")
        assert raised.value.code == "not_entitled"

        assert run("broker-1", f"close {named}").code == 0
        assert json.loads(run("broker-1", "list broker-1 --as broker-1 --json").data)["lines"] == []


@pytest.mark.parametrize(
    ("operation", "name", "texts", "count"),
    [
        ("open_channel", "writers", ["a", "", "b,Smith, Jones"], 3),
        ("open_channel", "writers", ['["a"]', "b"], 2),
        ("instruct", "legs", ["a,b,CNY@ICBC,1 units", "b,a,CNY@ICBC,2 units;a,b,CNY@ICBC,3 units"], 3),
        ("set_calendar", "half_days", ["2026-12-24 12:30, 2026-12-30 12:30", "2026-12-31 12:30"], 3),
    ],
)
def test_repeated_list_options_add_up(operation, name, texts, count):
    [field] = [each for each in OPERATIONS_BY_NAME[operation].form if each.name == name]
    names = Names({each: each.encode().ljust(32) for each in ("a", "b", "Smith, Jones")})
    assert len(parse_field(field, merge_lists(field, texts), names)) == count

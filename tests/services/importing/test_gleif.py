"""GLEIF's files are read whole or refused, and onboarding turns them into parties, flags and parents."""

import csv
import gzip
import json
import tracemalloc
import zipfile
from dataclasses import astuple

import pytest
import trio

from p2pledger import Keypair
from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.importing.gleif import Entity, read_gleif
from p2pledger.services.importing.onboarding import extract, onboard
from p2pledger.sync import Cluster, connect
from tests.cli.conftest import p2pledger as p2pledger


def lei(name):
    body = f"529900{name.upper():0<12}"
    return f"{body}{98 - int(''.join(str(int(each, 36)) for each in body + '00')) % 97:02}"


def entities(*rows):
    """Rows of (short name, legal name, entity status, registration status), as a Golden Copy in JSON."""
    records = [
        {
            "LEI": {"$": lei(short)},
            "Entity": {"LegalName": {"$": name}, "LegalAddress": {"Country": {"$": "DE"}}, "EntityStatus": {"$": own}},
            "Registration": {"RegistrationStatus": {"$": status}},
        }
        for short, name, own, status in rows
    ]
    return json.dumps({"records": records}, ensure_ascii=False)


def relationships(*rows):
    """Rows of (child, parent, DIRECTLY or ULTIMATELY, status), in XML."""
    records = "".join(
        f"<RelationshipRecord><Relationship><StartNode><NodeID>{lei(child)}</NodeID></StartNode><EndNode><NodeID>"
        f"{lei(parent)}</NodeID></EndNode><RelationshipType>IS_{kind}_CONSOLIDATED_BY</RelationshipType>"
        f"<RelationshipStatus>{status}</RelationshipStatus></Relationship><Registration><RegistrationStatus>PUBLISHED"
        "</RegistrationStatus></Registration></RelationshipRecord>"
        for child, parent, kind, status in rows
    )
    return f"<RelationshipData><RelationshipRecords>{records}</RelationshipRecords></RelationshipData>"


def saved(path, data):
    path.write_bytes(data.encode() if isinstance(data, str) else data)
    return path


ONE = entities(("a", "Müller 银行 AG", "ACTIVE", "LAPSED"))
LINK = relationships(("a", "b", "DIRECTLY", "ACTIVE"))


def test_the_published_samples(shared_data):
    folder = shared_data / "gleif"
    with (folder / "expected.csv").open(encoding="utf-8", newline="") as file:
        assert [list(astuple(each)) for each in read_gleif(folder / "lei2.json")] == list(csv.reader(file))[1:]
    assert sum(bool(each.flag) for each in read_gleif(folder / "lei2.json")) == 210
    flags = sorted(each.flag for each in read_gleif(folder / "lei-data.xml"))
    assert flags == [""] * 9 + ["registration lapsed"] * 3 + ["registration retired, entity inactive"]
    assert len(list(read_gleif(folder / "rr-data.xml"))) == 10
    assert [len(each) for each in extract([folder / "rr-data.xml"], ()).parents.values()] == [1, 1], "funds have none"


@pytest.mark.parametrize("text", [ONE, LINK], ids=["json", "xml"])
def test_files_as_people_save_them(tmp_path, text):
    [expected] = read_gleif(saved(tmp_path / "plain", text))
    with zipfile.ZipFile(tmp_path / "zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("copy", text)
    assert list(read_gleif(tmp_path / "zip")) == [expected]
    for data in (text.encode("utf-8-sig"), text.encode("utf-16"), gzip.compress(text.encode()), f"\r\n{text}\r\n"):
        assert list(read_gleif(saved(tmp_path / "other", data))) == [expected]


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (ONE[:-30], "cut off"),
        (ONE[:-2], "cut off"),
        (ONE + ONE, "more text"),
        (LINK[:-10], "unclosed token"),
        (gzip.compress(LINK.encode())[:-20], "ended before"),
        (ONE.encode("latin-1", "replace"), "not in UTF-8"),
        ('{"records": [7]}', "record 1 has no LEI"),
        ('{"records": [' + "[" * 100_000, "nested too deeply"),
        (f'<!DOCTYPE a [<!ENTITY e "e">]>{LINK}', "DOCTYPE"),
        (ONE.replace("LAPSED", "SUSPENDED"), "unknown Registration/RegistrationStatus 'SUSPENDED'"),
        (LINK.replace("<RelationshipRecords>", "").replace("</RelationshipRecords>", ""), "outside the list"),
        (LINK.replace("</EndNode>", "<NodeID>X</NodeID></EndNode>"), "EndNode/NodeID twice"),
        (ONE.replace("}]}", '}, {"Relationship": {"StartNode": {"NodeID": "A"}}}]}'), "record 2 has no LEI"),
        ("<html></html>", "unexpected element html"),
        ("LEI,Entity.LegalName", "neither XML nor JSON"),
        ("", "neither XML nor JSON"),
    ],
    ids=range(16),
)
def test_a_bad_file_is_refused_with_its_cause(tmp_path, data, why):
    with pytest.raises(InvalidInput, match=why):
        list(read_gleif(saved(tmp_path / "file", data)))


@pytest.mark.slow
def test_memory_does_not_grow_with_the_file(tmp_path):
    path = saved(tmp_path / "large", entities(*[("a", "x" * 4_000, "ACTIVE", "ISSUED")] * 1_000))
    tracemalloc.start()
    try:
        assert sum(1 for _ in read_gleif(path)) == 1_000
        assert tracemalloc.get_traced_memory()[1] < path.stat().st_size // 4
    finally:
        tracemalloc.stop()


def test_an_inactive_entity_is_flagged_whatever_its_registration():
    assert Entity("", "", "", "INACTIVE", "ISSUED", "").flag == "entity inactive"


def test_parents_through_chains_cycles_and_changes(tmp_path):
    links = ["ab", "bc", "xy", "yz", "zy", "ss"]
    rows = [(*each, "DIRECTLY", "ACTIVE") for each in links]
    rows += [("a", "old", "DIRECTLY", "INACTIVE"), ("u", "b", "ULTIMATELY", "ACTIVE")]
    files = [saved(tmp_path / "full", relationships(*rows))]
    found = extract(files, ())
    tops = {each: found.parents_of(lei(each)).get("ultimate_parent") for each in "auxzysc"}
    assert tops == {"a": lei("c"), "u": lei("c"), "x": lei("y"), "z": lei("y"), "y": "", "s": "", "c": None}
    files.append(saved(tmp_path / "delta", relationships(("a", "b", "DIRECTLY", "INACTIVE"))))
    assert extract(files, ()).parents_of(lei("a")) == {"direct_parent": "", "ultimate_parent": ""}


def deleted(text):
    extension = (
        '<Extension><g:Deletion xmlns:g="g"><g:DeletedAt>2026-11-01T01:00:00Z</g:DeletedAt></g:Deletion></Extension>'
    )
    return text.replace("</Registration>", f"</Registration>{extension}")


@pytest.mark.parametrize(("deletion", "is_in_force"), [({"gleif:DeletedAt": {"$": "2026-11-01"}}, False), (None, True)])
def test_a_deletion_in_json(tmp_path, deletion, is_in_force):
    nodes = {"StartNode": {"NodeID": lei("a")}, "EndNode": {"NodeID": lei("b")}}
    record = {
        "Relationship": nodes | {"RelationshipType": "IS_DIRECTLY_CONSOLIDATED_BY", "RelationshipStatus": "ACTIVE"},
        "Registration": {"RegistrationStatus": "PUBLISHED"},
        "Extension": {"gleif:Deletion": deletion},
    }
    [found] = read_gleif(saved(tmp_path / "rr", json.dumps({"relations": [{"RelationshipRecord": record}]})))
    assert found.is_in_force is is_in_force


def test_only_a_parents_own_record_ends_it(tmp_path):
    def parent(*texts):
        files = [saved(tmp_path / str(number), text) for number, text in enumerate(texts)]
        return extract(files, [lei("a")]).parents_of(lei("a"))["direct_parent"]

    both = relationships(("a", "b", "DIRECTLY", "ACTIVE"), ("a", "c", "DIRECTLY", "ACTIVE"))
    assert parent(LINK, deleted(LINK)) == ""
    assert parent(deleted(LINK), LINK) == lei("b")
    assert parent(LINK, deleted(relationships(("a", "old", "DIRECTLY", "ACTIVE")))) == lei("b")
    assert parent(LINK, LINK.replace("PUBLISHED", "DUPLICATE")) == lei("b")
    assert parent("LAPSED".join(both.rsplit("PUBLISHED", 1))) == lei("b")
    with pytest.raises(InvalidInput, match="has both"):
        parent(both)
    moved = entities(("a", "New", "ACTIVE", "ISSUED"), ("a", "Old", "ACTIVE", "TRANSFERRED"))
    assert extract([saved(tmp_path / "lei", moved)], [lei("a")]).entities[lei("a")].legal_name == "New"


@pytest.mark.slow
def test_onboarding_sends_only_what_a_file_changes(tmp_path):
    def run(*texts, **options):
        files = [saved(tmp_path / str(number), text) for number, text in enumerate(texts)]
        lines = trio.run(lambda: onboard(files, cluster.directory, "CCDC", **options))
        return [(each.party, each.match, each.flag, each.changes) for each in lines]

    name, new = "Müller 银行 AG", {"register": {lei("a"): ""}}
    chain = relationships(("a", "b", "DIRECTLY", "ACTIVE"), ("b", "c", "DIRECTLY", "ACTIVE"))
    with Cluster(1, seed=7, processes=False) as cluster:
        with pytest.raises(InvalidInput, match="registration lapsed"):
            run(ONE, **new)
        with pytest.raises(InvalidInput, match="registration retired"):
            run(ONE.replace("LAPSED", "RETIRED"), **new, accept_lapsed=True)
        for dry_run in (True, False):
            lines = run(ONE, chain, **new, accept_lapsed=True, dry_run=dry_run)
            assert lines == [(name, "new", "registration lapsed", 3)]
        assert run(ONE, chain) == [(name, "matched", "registration lapsed", 0)]
        assert run(LINK) == [(name, "not in the files", "", 0)], "a delta keeps the ultimate parent"
        former = relationships(("a", "old", "DIRECTLY", "ACTIVE"), ("a", "old", "ULTIMATELY", "ACTIVE"))
        assert run(deleted(former)) == [(name, "not in the files", "", 0)]
        assert run(deleted(LINK)) == run(chain) == [(name, "not in the files", "", 2)]
        assert run(ONE.replace("LAPSED", "ISSUED"), LINK.replace(">ACTIVE", ">INACTIVE")) == [(name, "matched", "", 3)]


@pytest.mark.slow
def test_a_party_with_its_own_key_signs_before_it_gets_claims(tmp_path, p2pledger):
    def run(key):
        options = {"register": {lei("a"): key.public_key.hex()}, "accept_lapsed": True}
        [line] = trio.run(lambda: onboard([saved(tmp_path / "lei", ONE)], cluster.directory, "CCDC", **options))
        return line.match, line.flag, line.changes

    key = Keypair.from_seed(bytes(32))
    with Cluster(1, seed=7, processes=False) as cluster:
        assert run(key) == run(key) == ("not signed yet", "registration lapsed", 0)
        words = "party", "lei", "onboard", tmp_path / "lei", "--by", "CCDC", "--accept-lapsed", "-d", cluster.directory
        words += "--register", f"{lei('a')}={key.public_key.hex()}"
        assert [p2pledger(*words, *more).code for more in ((), ("--dry-run",))] == [1, 0]
        with connect(cluster.directory, member="CCDC", keys=[key]) as ledger:
            [draft] = ledger.drafts("CCDC")
            ledger.sign_posted(draft.id, by=draft.missing[0])
        assert run(key) == ("matched", "registration lapsed", 1)
        assert p2pledger(*words).code == 0
        with pytest.raises(InvalidInput, match="another key"):
            run(Keypair.from_seed(bytes(range(32))))

"""A change of keys neither locks an account nor leaves a removed key in force."""

import shutil
from itertools import islice, product

import pytest

from p2pledger import Draft, InvalidInput, Keypair, accept_risk, sync
from p2pledger.client.access.cards import InstitutionCard
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.api.preparing import references
from p2pledger.primitives.keys import format_public_key, parse_public_key
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
from p2pledger.primitives.schema.fields import SigningPolicy
from tests.services.venues.files import directory_of

pytestmark = pytest.mark.slow
NEW = Keypair.from_seed(b"a key in a safe".ljust(32))
REGULATORS = {"authority": "CSDC", "approver": "CCDC", "document": "5a" * 32}
CHANGES = {
    "set_policy": {"account": "broker-1"},
    "port_account": {"account": "broker-1", "custodian": "broker-2"},
    "start_recovery": {"account": "broker-1", "guardians": "CCDC"},
    "order_recovery": {"account": "broker-1", "lock_hours": "72", **REGULATORS},
}


@pytest.fixture(scope="module")
def cluster():
    with sync.Cluster(1, seed=7, processes=False) as running:
        yield running


@pytest.fixture
def run(cluster, p2pledger):
    return lambda *words: p2pledger(*words, "-d", cluster.directory)


def typing_errors(text):
    """Yield a key with each wrong digit in each place."""
    for at, right in enumerate(text):
        yield from (text[:at] + wrong + text[at + 1 :] for wrong in "0123456789abcdef" if wrong != right)


def is_read(text):
    try:
        return bool(parse_public_key(text))
    except InvalidInput:
        return False


UNNOTICED = next(filter(is_read, typing_errors(NEW.public_key.hex())))
"""A mistyped key that is a valid point, and so looks like somebody's key."""


def keys_of(cluster, party):
    return {line.key for line in cluster.ledger().recovery(party).keys}


def test_check_digits_reveal_every_wrong_digit():
    assert (
        parse_public_key(NEW.checked_public_key) == parse_public_key(NEW.checked_public_key.upper()) == NEW.public_key
    )
    assert not any(map(is_read, typing_errors(NEW.checked_public_key)))


def test_every_operation_with_a_policy_is_checked():
    kinds = {name for name, kind in OPERATIONS_BY_NAME.items() if SigningPolicy in map(type, kind.form)}
    assert kinds == references._WITH_POLICY == {"open", *CHANGES}


@pytest.mark.parametrize("operation", CHANGES)
def test_the_library_refuses_a_key_that_may_be_mistyped(cluster, operation):
    ledger, fields = cluster.ledger(), CHANGES[operation]
    own = cluster.ledger().recovery("broker-1").keys[0].key.hex()
    for policy, code in (
        (f"1 of {UNNOTICED}", "risk_not_accepted"),
        (f"2 of {own}:2, {UNNOTICED}:1", "risk_not_accepted"),  # The spare key would be missing when it is needed.
        (f"1 of {UNNOTICED}{NEW.checked_public_key[64:]}", "bad_key"),
        (f"2 of {NEW.checked_public_key}", "bad_policy"),
        (f"2 of {NEW.checked_public_key}, {NEW.checked_public_key}", "bad_policy"),
    ):
        for call in (ledger.do, ledger.draft):
            with pytest.raises(InvalidInput) as caught:
                call(operation, policy=policy, **fields)
            assert caught.value.code == code
    checked = ledger.operation(operation, policy=f"1 of {own},{NEW.checked_public_key}:2", **fields)
    with accept_risk("unchecked-key"):
        plain = ledger.operation(operation, policy=f"1 of {own},{NEW.public_key.hex()}:2", **fields)
    assert dict(checked.policy.keys) == dict(plain.policy.keys) == {bytes.fromhex(own): 1, NEW.public_key: 2}


def test_commands_refuse_a_key_that_may_be_mistyped(cluster, run, tmp_path):
    before, policy = keys_of(cluster, "broker-2"), ("--policy", f"1 of {UNNOTICED}")
    change = ("account", "set-policy", "--account", "broker-2", *policy)
    for words in (
        change,
        (*change, "--for-approval"),
        (*change, "--draft", tmp_path / "change.draft"),
        ("account", "open", "--opener", "broker-2", *policy),
        ("account", "port", "--account", "broker-2", "--custodian", "broker-1", *policy),
        ("account", "recovery", "start", "broker-2", "--by", "CCDC", "--new-key", UNNOTICED),
    ):
        done = run(*words, "--json")
        assert (done.code, done.values["code"]) == (2, "risk_not_accepted"), words
    assert (keys_of(cluster, "broker-2"), list(tmp_path.iterdir())) == (before, [])
    assert run("account", "open", "--opener", "broker-2", *policy, "--accept-risk=unchecked-key").code == 0


def test_a_program_cannot_open_an_account_for_bytes_that_are_no_key(cluster):
    ledger, good = cluster.ledger(), [Keypair.generate().public_key.hex() for _ in range(5)]
    wrong = [text for text in islice(typing_errors(NEW.public_key.hex()), 24) if not is_read(text)]
    for no_key in wrong:  # About half are not on the curve, and the others are outside its prime-order subgroup.
        for call in (ledger.do, ledger.draft):
            with pytest.raises(InvalidInput, match="mistyped"):
                call("open", opener="CSDC", policy=f"1 of {no_key}")
        with pytest.raises(InvalidInput, match="mistyped") as refused:
            ledger.each_of([("open", {"opener": "CSDC", "policy": f"1 of {x}"}) for x in (*good, no_key)])
        assert refused.value.where.startswith("item 6")
    policies = [f"1 of {each}" for each in (*good, NEW.checked_public_key)]
    assert all(each.ok for each in ledger.each_of([("open", {"opener": "CSDC", "policy": x}) for x in policies]))


def test_the_key_that_keys_show_prints_is_taken(cluster, run, p2pledger, tmp_path):
    KeyFile("safe", NEW).save(path := tmp_path / "safe.json")
    [line] = [each for each in p2pledger("keys", "show", path).data.splitlines() if each.startswith("for policy")]
    before, policy = keys_of(cluster, "broker-3"), f"1 of broker-3, {line.split()[-1]}"
    assert run("account", "set-policy", "--account", "broker-3", "--policy", policy).code == 0
    assert keys_of(cluster, "broker-3") == {*before, NEW.public_key}


def test_a_cards_name_is_published_only_when_asked(cluster, run, tmp_path):
    card = InstitutionCard("Nora Quill", "client", member_key=NEW.public_key.hex())
    (path := tmp_path / "card.toml").write_text(card.toml())
    change = ("account", "set-policy", "--account", "ICBC", "--policy", f"1 of ICBC, {path}")
    for more, names in ((), []), (("--publish-names",), ["Nora Quill"]):
        assert run(*change, *more, "--draft", draft := tmp_path / "change.draft").code == 0
        assert [each.name for each in Draft.load(draft).transaction.operations[0].key_names] == names
    assert run(*change[:-1], "1 of ICBC", "--publish-names").code == 2


def test_a_key_leaves_a_partys_other_accounts_first(cluster, run):
    ledger, [old] = cluster.ledger(), keys_of(cluster, "broker-4")
    second = ledger.do("open", opener="broker-4", policy="1 of broker-4").check().made
    ledger.do("register_account", account=second, owner="broker-4", custodian="CSDC", tier="broker", kind="own").check()

    KeyFile("spare", spare := Keypair.generate()).save(cluster.directory / "keys" / "spare.json")

    def replace_key(account):
        return run("account", "set-policy", "--account", account, "--policy", "1 of spare")

    done = replace_key("broker-4")
    assert (done.code, second in done.talk, keys_of(cluster, "broker-4")) == (2, True, {old})
    assert [replace_key(each).code for each in (second, "broker-4")] == [0, 0]
    lines = ledger.portal.call(ledger.inner.client.account_keys, genesis_account_id("broker-4")).statement.lines
    assert [[each.key for each in line.keys] for line in lines] == [[spare.public_key]] * 2


def test_wrong_cards_cannot_lock_an_account(cluster, p2pledger, tmp_path):
    office = directory_of(cluster, tmp_path / "office", "broker-5")
    [own], [foreign] = keys_of(cluster, "broker-5"), keys_of(cluster, "broker-6")
    ann, ben, cleo = (Keypair.generate().public_key for _ in range(3))

    def change(threshold, *keys, more=()):
        for key in keys:
            card = InstitutionCard("clerk", "client", member_key=key.hex())
            (tmp_path / f"{key.hex()}.toml").write_text(card.toml())
        policy = f"{threshold} of {', '.join(str(tmp_path / f'{key.hex()}.toml') for key in keys)}"
        return p2pledger("account", "set-policy", "--account", "broker-5", "--policy", policy, "-d", office, *more)

    for threshold, *keys in (
        (1, foreign),
        (1, own, foreign),
        (1, ann),
        (2, own, ann),
        (1, ann, ben),
        (2, ann, ben, cleo),
    ):
        for more in (), ("--for-approval",), ("--draft", tmp_path / "change.draft"):
            assert change(threshold, *keys, more=("--json", *more)).values["code"] == "risk_not_accepted"
    assert change(1, ann, more=("--accept-risk=lockout", "--simulate")).code == 0
    assert p2pledger("keys", "rotate", "broker-5", "--overlap", 0, "-d", office).code == 0
    [new] = keys_of(cluster, "broker-5")
    refused = change(1, new, own)
    assert (refused.code, "rotated key back in force" in refused.talk) == (2, True)
    assert p2pledger("account", "recovery", "set", "broker-5", "--guardian", "CCDC", "-d", office).code == 0
    assert change(2, ann, ben, cleo).code == 0
    assert keys_of(cluster, "broker-5") == {ann, ben, cleo}


def test_the_library_refuses_a_wrong_or_rotated_key(cluster, p2pledger, tmp_path):
    office = directory_of(cluster, tmp_path / "office", "broker-7")
    [own], [foreign] = (map(format_public_key, keys_of(cluster, each)) for each in ("broker-7", "broker-8"))

    def require_refused(ledger, policy, risk):
        fields = {"account": "broker-7", "policy": policy}
        for call in (ledger.draft_of, ledger.all_of, ledger.each_of, ledger.request_approval):
            with pytest.raises(InvalidInput, match=risk) as caught:
                call([("set_policy", fields)])
            assert caught.value.code == "risk_not_accepted"

    with sync.connect(office) as ledger:
        require_refused(ledger, f"1 of {NEW.checked_public_key}", "would be locked")
        require_refused(ledger, f"2 of {own}, {NEW.checked_public_key}", "would be locked")
        require_refused(ledger, f"1 of {own}, {foreign}", "member broker-8")
        assert p2pledger("keys", "rotate", "broker-7", "--overlap", 0, "-d", office).code == 0
        [new] = keys_of(cluster, "broker-7")
        require_refused(ledger, f"1 of {format_public_key(new)}, {own}", "rotated key back in force")
        KeyFile("safe", NEW).save(office / "keys" / "safe.json")
        ledger.do("set_policy", account="broker-7", policy=f"1 of {NEW.checked_public_key}").check()
    assert keys_of(cluster, "broker-7") == {NEW.public_key}


def test_a_card_beside_its_key_file_is_known_to_work(cluster, run, p2pledger, tmp_path):
    home = tmp_path / "nora"
    assert p2pledger("node", "init", "Nora", "--kind", "client", "-d", home).code == 0
    change = ("account", "set-policy", "--account", "broker-6", "--simulate", "--policy", f"1 of {home}/card.toml")
    assert run(*change).code == 0
    shutil.rmtree(home / "keys")
    assert "would be locked" in run(*change).talk


def test_a_key_that_another_directory_has_rotated_out_stays_out(cluster, p2pledger, tmp_path):
    office, branch = (directory_of(cluster, tmp_path / name, "broker-8") for name in ("office", "branch"))
    [old] = map(format_public_key, keys_of(cluster, "broker-8"))
    assert p2pledger("keys", "rotate", "broker-8", "--overlap", 0, "-d", office).code == 0
    [new] = map(format_public_key, keys_of(cluster, "broker-8"))
    shutil.copy(office / "keys" / "broker-8.json", branch / "keys")
    opening = {"opener": "broker-8", "policy": f"1 of {old}"}
    calls = [
        ("open", opening),
        *((name, {**x, "account": "broker-8", "policy": f"1 of {new}, {old}"}) for name, x in CHANGES.items()),
    ]
    with sync.connect(branch) as ledger:
        for call, send in product(calls, (ledger.draft_of, ledger.all_of, ledger.each_of)):
            with pytest.raises(InvalidInput, match="the party has removed key") as caught:
                send([call])
            assert caught.value.code == "risk_not_accepted"
        with accept_risk("former-key"):
            assert ledger.do("open", **opening).ok
        assert ledger.do("open", opener="broker-8", policy=f"1 of {new}").ok


def test_older_rules_still_refuse_an_account_for_a_key_that_this_directory_has_rotated_out(p2pledger, tmp_path):
    with sync.Cluster(1, seed=7, processes=False, rules=9) as older:
        office = directory_of(older, tmp_path / "office", "broker-1")
        [old] = keys_of(older, "broker-1")
        assert p2pledger("keys", "rotate", "broker-1", "--overlap", 0, "-d", office).code == 0
        with sync.connect(office) as ledger, pytest.raises(InvalidInput, match="rotated key back in force"):
            ledger.do("open", opener="broker-1", policy=f"1 of {old.hex()}")


def test_a_party_cannot_lock_its_own_account_by_porting_it(cluster):
    policy = f"1 of {Keypair.generate().checked_public_key}"
    with pytest.raises(InvalidInput, match="would be locked"):
        cluster.ledger().draft("port_account", **CHANGES["port_account"], policy=policy)

"""Keys in SoftHSM (Debian's softhsm2), through a module that adds the faults of real tokens."""

import json
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest

from p2pledger import Keypair, Pkcs11Token, SignerFailed, sync
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.engine.signers import pins
from p2pledger.engine.signers.passphrases import PIN_FILE_VARIABLE, PIN_VARIABLE
from p2pledger.primitives.keys import verify
from tests.cluster.institutions.market import CASH, KEEPER, get, issue_cash, market_in, ok, p2pledger, pay
from tests.polling import wait_until
from tests.sizes import sized

pytestmark = pytest.mark.slow

SOFTHSM = "/usr/lib/softhsm/libsofthsm2.so"
PIN = "pin-of-the-ledger"


@dataclass
class Device:
    home: Path

    @property
    def options(self) -> tuple[object, ...]:
        return "--module", self.home / "faulty.so", "--token", "ledger"

    @property
    def logins(self) -> int:
        return (self.home / "logins").stat().st_size

    def add_token(self, label: str = "ledger") -> None:
        command = ["softhsm2-util", "--init-token", "--free", "--label", label, "--pin", PIN, "--so-pin", "officer"]
        subprocess.run(command, check=True, capture_output=True)

    def remove(self) -> None:
        [token] = (self.home / "tokens").iterdir()
        token.rename(self.home / "drawer" / token.name)

    def insert(self) -> None:
        [token] = (self.home / "drawer").iterdir()
        token.rename(self.home / "tokens" / token.name)

    def inspect(self, code: str) -> str:
        """Run code with a session of its own; the library reads its configuration once in a process."""
        token = f"lib({SOFTHSM!r}).get_token(token_label='ledger')"
        script = f"from pkcs11 import *; session = {token}.open(rw=True, user_pin={PIN!r})\n{code}"
        return subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout


@pytest.fixture
def device(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Device:
    if not Path(SOFTHSM).exists():
        assert os.environ.get("CI") != "true", "CI needs SoftHSM"
        pytest.skip("no SoftHSM here: it is in Debian's package softhsm2")
    home = tmp_path_factory.mktemp("device")
    for folder in ("tokens", "drawer"):
        (home / folder).mkdir()
    (home / "softhsm2.conf").write_text(f"directories.tokendir = {home / 'tokens'}\nlog.level = ERROR\n")
    (home / "pin").write_text(f"{PIN}\n")
    source = Path(__file__).with_name("faulty_module.c")
    subprocess.run(
        ["cc", "-std=c23", "-shared", "-fPIC", f'-DSOFTHSM="{SOFTHSM}"', source, "-o", home / "faulty.so"], check=True
    )
    for name, path in (("SOFTHSM2_CONF", home / "softhsm2.conf"), ("FAULTS", home), (PIN_FILE_VARIABLE, home / "pin")):
        monkeypatch.setenv(name, str(path))
    monkeypatch.delenv(PIN_VARIABLE, raising=False)
    Device(home).add_token()
    return Device(home)


def code_of(*arguments: object) -> str:
    done = p2pledger(*arguments, "--json")
    assert (done.code != 0, PIN in done.talk + done.data) == (True, False)
    return done.values["code"]


@pytest.mark.parametrize("header", ["", "0420", "032100"], ids=["bare", "octet string", "bit string"])
def test_each_encoding_of_a_public_key_is_read(device: Device, header: str) -> None:
    keypair = Keypair.generate()
    device.inspect(f"""
both = {{Attribute.KEY_TYPE: KeyType.EC_EDWARDS, Attribute.TOKEN: True, Attribute.LABEL: "alice"}}
both[Attribute.EC_PARAMS] = bytes.fromhex("06032b6570")
secret = {{Attribute.CLASS: ObjectClass.PRIVATE_KEY, Attribute.VALUE: {keypair.seed!r}, Attribute.SIGN: True}}
session.create_object(both | secret)
point = {bytes.fromhex(header) + keypair.public_key!r}
session.create_object(both | {{Attribute.CLASS: ObjectClass.PUBLIC_KEY, Attribute.EC_POINT: point}})
""")
    found = ok("keys", "pkcs11", device.home / "alice.json", *device.options, "--label", "alice")
    assert found["public_key"] == keypair.public_key.hex()
    ok("keys", "check", device.home / "alice.json")


def test_a_generated_key_signs_and_cannot_leave_the_token(device: Device, tmp_path: Path) -> None:
    made = ok("keys", "new", tmp_path / "alice.json", *device.options)
    assert (made["protection"], made["token"], made["label"]) == ("external", "ledger", "alice")
    names = ["SENSITIVE", "ALWAYS_SENSITIVE", "NEVER_EXTRACTABLE", "LOCAL", "PRIVATE", "EXTRACTABLE", "DERIVE"]
    shown = device.inspect(
        f"key = session.get_key(ObjectClass.PRIVATE_KEY); print(*(int(key[Attribute[name]]) for name in {names}))"
    )
    assert shown.split() == list("1111100")
    again = ok("keys", "pkcs11", tmp_path / "again.json", *device.options, "--label", "alice")
    assert again["public_key"] == made["public_key"]
    key = Pkcs11Token(device.home / "faulty.so", "ledger", PIN).key("alice")
    assert PIN not in repr(key.token) + repr(key) + " ".join(key.command) + (tmp_path / "alice.json").read_text()
    (device.home / "drop-session").touch()
    assert verify(bytes.fromhex(made["public_key"]), key.sign(b"m"), b"m")
    assert not (device.home / "drop-session").exists()
    device.remove()
    with pytest.raises(SignerFailed, match="no token has the label 'ledger'"):
        key.sign(b"m")
    device.insert()
    assert verify(key.public_key, key.sign(b"m"), b"m")
    key.close()


def test_each_mistake_has_its_own_error(device: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file, new = tmp_path / "alice.json", ("keys", "new", tmp_path / "other.json")
    ok("keys", "new", file, *device.options)
    assert code_of(*new, *device.options, "--label", "alice") == "key_exists"
    assert code_of(*new, "--module", tmp_path / "missing.so", "--token", "ledger") == "no_module"
    assert code_of(*new, "--module", SOFTHSM, "--token", "other") == "no_token"
    (device.home / "tokens").rename(device.home / "away")  # The library loads, and finds no device.
    with pytest.raises(SignerFailed, match="does not start") as failed:
        Pkcs11Token(SOFTHSM, "ledger", PIN).key("alice")
    assert "device" in failed.value.hint
    (device.home / "away").rename(device.home / "tokens")
    assert code_of("keys", "pkcs11", tmp_path / "bob.json", *device.options) == "no_token_key"
    logins = device.logins
    assert code_of("keys", "new", file, *device.options, "--label", "orphan") == "key_exists"
    for fault, code in (("no-eddsa", "no_ed25519"), ("final-try", "pin_locked")):
        (device.home / fault).touch()
        assert code_of("keys", "check", file) == code
        (device.home / fault).unlink()
    assert device.logins == logins
    device.inspect(
        "for label in ('alice', 'rsa'): session.generate_keypair(KeyType.RSA, 1024, label=label, store=True)"
    )
    assert code_of("keys", "check", file) == "ambiguous_key"
    assert code_of("keys", "pkcs11", tmp_path / "rsa.json", *device.options) == "no_ed25519"
    device.add_token()
    assert code_of("keys", "check", file) == "ambiguous_token"
    monkeypatch.delenv(PIN_FILE_VARIABLE)
    assert code_of("keys", "check", file) == "no_pin"
    assert [path.name for path in tmp_path.iterdir()] == ["alice.json"]


def test_a_wrong_pin_is_sent_once(device: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def sign(name: str = "alice") -> str:
        try:
            KeyFile.load(tmp_path / f"{name}.json").keypair.sign(b"m")  # As each new process would.
        except SignerFailed as error:
            return error.code
        return "signed"

    file = tmp_path / "alice.json"
    ok("keys", "new", file, *device.options)
    shutil.copy(file, tmp_path / "bob.json")
    (device.home / "pin").write_text("mistyped")
    with ThreadPoolExecutor() as pool:
        assert (list(pool.map(sign, ("alice", "bob", "alice"))), device.logins) == (["wrong_pin"] * 3, 2)
    assert (code_of("keys", "check", file), sign(), device.logins) == ("wrong_pin", "wrong_pin", 3)
    (tmp_path / "rejected-pins").unlink()
    with monkeypatch.context() as patch:  # Permissions would not stop root.
        patch.setattr(os, "access", lambda path, mode: False)
        assert (sign(), device.logins) == ("pin_not_tried", 3)
    assert sign() == "wrong_pin"
    (device.home / "pin").write_text(PIN)
    assert sign() == "signed"
    logins = device.logins
    for _ in range(2):
        with pytest.raises(SignerFailed, match="rejected the PIN"):
            Pkcs11Token(device.home / "faulty.so", "ledger", "guessed").key("alice")
    assert device.logins == logins + 1


def test_a_node_and_services_that_start_together_send_a_wrong_pin_once(device: Device, tmp_path: Path) -> None:
    ok("node", "init", "A", "--address", "127.0.0.1:7400", "--role", "bank", "-d", tmp_path, *device.options)
    (device.home / "pin").write_text("outdated")
    script = "import sys, p2pledger; key = p2pledger.KeyFile.load(sys.argv[1]); input('.'); key.keypair.unlock()"
    pipes, logins = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE), device.logins
    files = "keys/A.json", "keys/A.json", "nodes/A/node.key"
    services = [subprocess.Popen([sys.executable, "-c", script, tmp_path / x], bufsize=0, **pipes) for x in files]
    assert [each.stdout.read(1) for each in services] == [b"."] * 3
    for each in services:
        each.stdin.write(b"\n")
    assert [b"rejected the PIN" in each.communicate()[1] for each in services] == [True] * 3
    assert device.logins == logins + 1


def test_a_member_key_has_its_own_token_and_is_rotated_there(device: Device, tmp_path: Path, monkeypatch) -> None:
    device.add_token("treasury")
    with market_in(tmp_path) as market:
        old = market.init("A", *KEEPER, *device.options, "--member-token", "treasury")["member_key"]
        market.found(["A"])
        market.start("A")
        market.healthy("A")
        rotated = market.at("A", "keys", "rotate", "--overlap", 0)
        issue_cash(market)
    (tmp_path / "gone").mkdir()
    monkeypatch.chdir(tmp_path / "gone")
    (tmp_path / "gone").rmdir()  # A token needs no working directory.
    member, node = ok("keys", "check", rotated["path"]), ok("keys", "show", market.folder("A") / "node.key")
    assert (member["token"], node["token"], rotated["old_key"]) == ("treasury", "ledger", old)
    assert member["public_key"] == rotated["public_key"] != old
    assert not [file for file in tmp_path.glob("A/**/*.*") if b'secret_seed"' in file.read_bytes()]


def test_a_typed_pin_is_asked_for_once(device: Device, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [PIN, "mistyped"]
    monkeypatch.delenv(PIN_FILE_VARIABLE)
    monkeypatch.setattr(pins, "prompt_pin", lambda token: answers.pop())
    init = "node", "init", "A", "--address", "127.0.0.1:7400", "--role", "bank", "-d", tmp_path, *device.options
    assert (code_of(*init), list(tmp_path.iterdir())) == ("wrong_pin", [])
    assert ok(*init)["member_key"] == ok("keys", "check", tmp_path / "keys" / "A.json")["public_key"]


def test_rekeying_and_restoring_generate_in_the_token(device: Device, tmp_path: Path) -> None:
    with market_in(tmp_path) as market:
        keys = {market.init("A", *KEEPER, *device.options)["node_key"]}
        market.found(["A"])
        market.at("A", "node", "backup", tmp_path / "backup")
        path = market.folder("A") / "node.key"
        device.remove()
        assert market.tried("A", "node", "rekey", "--yes", "--json").values["code"] == "no_token"
        assert ok("keys", "show", path)["public_key"] in keys
        device.insert()
        keys.add(market.at("A", "node", "rekey", "--yes")["node_key"])
        keys.add(market.at("B", "node", "restore", tmp_path / "backup", *device.options)["node_key"])
        checked = [ok("keys", "check", market.folder(who) / "node.key") for who in "AB"]
        assert (len(keys), [(one["token"], one["public_key"] in keys) for one in checked]) == (
            3,
            [("ledger", True)] * 2,
        )
        assert not [file for file in tmp_path.glob("[AB]/**/*.*") if b'seed"' in file.read_bytes()]


@pytest.mark.parametrize("is_key_file_lost", [False, True])
def test_a_validator_recovers_with_a_new_key_in_its_token(device: Device, tmp_path: Path, is_key_file_lost) -> None:
    with market_in(tmp_path) as market:
        old = market.init("A", *KEEPER, *device.options)["node_key"]
        for name in "BCD":
            market.init(name, "--role", "bank")
        market.found(list("ABCD"), "--set", "epoch_blocks=8")
        market.start(*"ABCD")
        market.healthy("A")
        issue_cash(market)
        market.stop("A")
        if is_key_file_lost:
            shutil.rmtree(market.folder("A"))
            market.at("A", "node", "recover", "--no-run", *device.options)
            market.start("A")
        else:
            for path in market.folder("A").glob("votes.db*"):
                path.unlink()
            market.start("A", verb="recover")
        assert market.healthy("A")["state"] == "voting"
        checked = ok("keys", "check", market.folder("A") / "node.key")
        assert (checked["token"], checked["public_key"] != old) == ("ledger", True)
        market.stop("D")  # Now every quorum needs the new key.
        pay(market, "A", "A", "B", 1)


def test_a_validator_votes_from_its_token_and_survives_without_it(device: Device, tmp_path: Path) -> None:
    def health() -> dict:
        return json.loads(get(market, "A", "/health")[1])

    def await_state(state: str, signer: str, words: str = "") -> None:
        wait_until(health, lambda found: found["state"] == state and found["signer"] == signer and words in str(found))

    def pay_and_read_at_a() -> None:
        pay(market, "B", "B", "C", 1)
        paid.append(1)
        height = market.healthy("B")["height"]
        wait_until(lambda: health()["height"], lambda found: found >= height)
        with sync.connect(tmp_path / "A", node="A") as ledger:  # A new session, with the node and with its index.
            assert ledger.holdings("C", at=height)[CASH] == len(paid)

    paid: list[int] = []
    with market_in(tmp_path) as market:
        market.init("A", *KEEPER, "--index", "--metrics", market.address(), *device.options)
        for name in "BCD":
            market.init(name, "--role", "bank")
        market.found(list("ABCD"), "--set", "epoch_blocks=8", "--set", "view_timeout_ms=500")
        market.start(*"ABC")  # Without D, each block needs the votes of A.
        assert market.healthy("A")["signer"] == "available"
        issue_cash(market)
        pay(market, "A", "A", "B", 100)
        market.start("D")
        market.healthy("D")

        device.remove()
        until_s = time.monotonic() + sized(0, full=60)
        await_state("observing", "away", "no token has the label")
        assert "p2pledger_signer_available 0" in get(market, "A", "/metrics")[1]
        checks = json.loads(market.tried("A", "node", "doctor", "--json").data)["checks"]
        assert [one["warning"] for one in checks if "its signer is away" in one["found"]] == [True]
        pay_and_read_at_a()
        while time.monotonic() < until_s:
            pay_and_read_at_a()
            time.sleep(1)
        market.stop("A")
        (device.home / "pin").write_text("mistyped")  # Now, so that no login in progress has read the right one.
        market.start("A")
        wait_until(lambda: market.said("A"), lambda text: "observing: its signer is away" in text)
        pay_and_read_at_a()

        market.stop("D")
        logins = device.logins
        device.insert()
        wait_until(lambda: health()["sentence"], lambda text: "the PIN was not tried again" in text)
        assert device.logins == logins + 1
        (device.home / "pin").write_text(PIN)
        pay_and_read_at_a()
        await_state("voting", "available")

        (device.home / "hang").touch()
        wait_until(lambda: health()["sentence"], lambda text: "did not answer within" in text)
        (device.home / "crash").touch()
        (device.home / "hang").unlink()
        pay_and_read_at_a()
        await_state("voting", "available")
        assert not (device.home / "crash").exists()
        market.stop("A")
        assert not [file for file in tmp_path.rglob("*") if file.is_file() and PIN.encode() in file.read_bytes()]

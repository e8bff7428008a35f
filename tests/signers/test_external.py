"""External signers as real programs: the example, and some that hang, die, refuse or sign wrongly."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from p2pledger.cluster.keyfiles import KeyFile, development_keypair
from p2pledger.primitives.errors import BadConfiguration, SignerFailed
from p2pledger.primitives.transactions import Pay, Transaction, Transfer
from p2pledger.signers.external import ExternalSigner

KEY = development_keypair(1, "member", "alice")
GREETS = f"""echo $$ > pid; read line; echo '{{"public_key": "{KEY.public_key.hex()}"}}'; """


def test_the_example_signs_like_the_key_and_sees_what_it_signs(tmp_path: Path) -> None:
    KeyFile("alice", KEY).save(tmp_path / "secret.json")
    command = [sys.executable, "-m", "p2pledger.signers.example", str(tmp_path / "secret.json"), "--refuse", "9"]
    signer = ExternalSigner(command)
    body = Transaction(bytes(8), 1, bytes(16), bytes(32), (Transfer(bytes(32), bytes(32), bytes(16), 1),) * 600)
    with pytest.raises(SignerFailed, match="operation 9 is not allowed"):
        replace(body, operations=(Pay(bytes(32), bytes(32), 1),)).sign([signer])
    with pytest.raises(SignerFailed, match="does not fit the message"):
        signer.sign(body.message)
    assert body.sign([signer]) == body.sign([KEY])
    messages = [bytes([number]) for number in range(40)]
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(signer.sign, messages)) == list(map(KEY.sign, messages))


@pytest.mark.parametrize(
    ("script", "code", "words"),
    [
        ("exec sleep 60", "signer_timeout", "did not answer within 0.5 s"),
        ("exit 3", "signer_ended", "exit status 3"),
        ("printf '{'; kill -9 $$", "signer_ended", "signal 9"),
        ("echo Welcome", "signer_bad_answer", "one line of JSON"),
        ("echo 7", "signer_bad_answer", "one line of JSON"),
        ("exec cat /dev/zero", "signer_bad_answer", "one line of JSON"),
        ("""echo '{"signature": "00"}'""", "signer_bad_answer", "64 bytes"),
        (f"""echo '{{"signature": "{KEY.sign(b"other").hex()}"}}'""", "signer_wrong_signature", "wrong signature"),
    ],
)
def test_a_fault_is_named_and_leaves_no_process(tmp_path: Path, script: str, code: str, words: str) -> None:
    signer = ExternalSigner(["sh", "-c", f"{GREETS}head -c 1 >/dev/null; {script}"], directory=tmp_path)
    signer.timeout_s = 0.5 if code == "signer_timeout" else 30
    with pytest.raises(SignerFailed, match=words) as caught:
        signer.sign(bytes(100_000))  # More than a pipe holds.
    assert caught.value.code == code
    with pytest.raises(ProcessLookupError):
        os.kill(int((tmp_path / "pid").read_text()), 0)


def test_it_is_started_again_after_a_fault(tmp_path: Path) -> None:
    script = f"""{GREETS}read line; mkdir once 2>/dev/null || echo '{{"signature": "{KEY.sign(b"m").hex()}"}}'"""
    signer = ExternalSigner(["sh", "-c", script], directory=tmp_path)
    with pytest.raises(SignerFailed):
        signer.sign(b"m")
    assert signer.sign(b"m") == KEY.sign(b"m")


def test_key_files_start_nothing_until_they_sign(tmp_path: Path) -> None:
    path = tmp_path / "alice.json"
    KeyFile("alice", ExternalSigner(["sh", "-c", GREETS], bytes(32), directory=tmp_path)).save(path)
    loaded = KeyFile.load(path).keypair
    assert not (tmp_path / "pid").exists()
    with pytest.raises(SignerFailed, match="holds another key"):
        loaded.sign(b"m")
    with pytest.raises(SignerFailed, match="cannot be started"):
        ExternalSigner([str(tmp_path / "missing")])
    path.chmod(0o666)
    with pytest.raises(BadConfiguration, match="chmod 600"):
        KeyFile.load(path)

"""Proofs in the page: it comes to the same verdicts as the ledger's own checks."""

import random
from dataclasses import replace
from pathlib import Path

import pytest
from selenium.webdriver.common.keys import Keys
from typer.testing import CliRunner

from p2pledger._reference.ed25519 import verify_zip215
from p2pledger.cli.app import app
from p2pledger.engine.ledger.finality import FinalityProof, check_finality
from p2pledger.market.proofs.holding_proof import check_holding
from p2pledger.primitives.errors import P2PLedgerError
from tests.cluster.restarts import Survivors, rewritten_past, voted_by_one
from tests.core import curve
from tests.engine.ledger.certified_chain import CHAIN, GENESIS
from tests.engine.network import handover
from tests.polling import wait_until
from tests.primitives.samples import mutated_bytes
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import CND, NAME, Web

VERDICTS = """
const [proofs, genesis, done] = arguments;
Promise.all([import("./proof/finality.js"), import("./proof/bytes.js"), import("./proof/refused.js")])
  .then(([{ checkFinality }, { bytesOf }, { Refused }]) => proofs.map((proof) => {
    try {
      return Number(checkFinality(bytesOf(proof), genesis).header.height);
    } catch (error) {
      return error instanceof Refused ? "refused" : String(error);
    }
  }))
  .then(done, (error) => done(String(error)));
"""


def verdict(proof: bytes, genesis_hash: bytes = GENESIS.hash) -> int | str:
    try:
        return check_finality(proof, genesis_hash).header.height
    except P2PLedgerError:
        return "refused"


@pytest.mark.slow
def test_the_page_accepts_and_refuses_the_same_files_as_the_ledger(page: Page) -> None:
    page.open("?proofs")
    good = [
        CHAIN.proof(height, certified=certified).encode() for height, certified in ((1, 0), (3, 5), (8, 0), (17, 18))
    ]
    files = [*good, *mutated_bytes(good[2], random.Random(7), 200)]
    expected = [verdict(file) for file in files]
    assert set(expected) >= {1, 3, 8, 17, "refused"}
    page.driver.set_script_timeout(60)
    assert page.driver.execute_async_script(VERDICTS, [file.hex() for file in files], GENESIS.hash.hex()) == expected


SIGNATURE_VERDICTS = """
const [cases, done] = arguments;
Promise.all([import("./proof/ed25519.js"), import("./proof/bytes.js")])
  .then(([{ isSignature }, { bytesOf }]) => cases.map((parts) => isSignature(...parts.map(bytesOf))))
  .then(done, (error) => done(String(error)));
"""


@pytest.mark.slow
def test_the_page_verifies_signatures_by_zip_215(page: Page) -> None:
    """The cases have points of small and mixed order, non-canonical encodings and unreduced scalars."""
    page.open("?proofs")
    small = curve.small_order_encodings()
    cases = [(each.key, each.signature, each.message) for each in curve.pool()]
    expected = [each.valid for each in curve.pool()]
    cases += [(key, point + bytes(32), b"Zcash") for key in small for point in small]
    assert verify_zip215(*cases[-1])
    expected += [True] * len(small) ** 2
    cases += [(small[0][1:], small[0] + bytes(32), b""), (small[0], small[0], b"")]
    expected += [False, False]
    page.driver.set_script_timeout(60)
    texts = [[part.hex() for part in case] for case in cases]
    assert page.driver.execute_async_script(SIGNATURE_VERDICTS, texts) == expected


@pytest.mark.slow
def test_the_page_accepts_only_the_valid_certificate(page: Page) -> None:
    page.open("?proofs")
    genesis, histories = handover.GENESIS, map(handover.with_certificate, handover.CERTIFICATES)
    proofs = [FinalityProof(genesis.encode(), (*each.proofs.values(),), *handover.offered(each)) for each in histories]
    found = page.driver.execute_async_script(VERDICTS, [each.encode().hex() for each in proofs], genesis.hash.hex())
    assert found == [handover.HEIGHT - 1 if kind == "valid" else "refused" for kind in handover.CERTIFICATES]


@pytest.mark.slow
def test_the_page_judges_proofs_across_restarts_as_the_ledger_does(page: Page) -> None:
    page.open("?proofs")

    def verdicts(network: Survivors, files: list[bytes]) -> list[int | str]:
        known = network.genesis.hash
        found = page.driver.execute_async_script(VERDICTS, [file.hex() for file in files], known.hex())
        assert found == [verdict(file, known) for file in files]
        return found

    page.driver.set_script_timeout(60)
    network = Survivors.founded(5)
    network.recover((0, 1), (0, 1, 4, 5))
    network.trade(4)
    network.recover((1, 4), (1, 3, 4))
    for _ in range(4):
        network.trade(3)
    heights = list(range(1, network.peers[1].final_height + 1))
    good = [network.proof(1, height) for height in heights]
    assert verdicts(network, good) == heights
    assert "refused" in verdicts(network, list(mutated_bytes(good[-1], random.Random(7), 30)))

    network, lost = voted_by_one()
    network.stop(*range(6))
    old = FinalityProof.decode(network.proof(2, lost.height))
    network.accept(network.plan([network.report(1)], (4,)))
    genesis, restart = network.genesis, network.genesis.restarts[0]
    reseated = replace(genesis, restarts=(replace(restart, validators=genesis.validator_set),))
    files = [replace(old, genesis=each.encode()).encode() for each in (genesis, genesis.founding, reseated)]
    assert verdicts(network, [*files, rewritten_past(network)]) == ["refused"] * 4


def verify(path: Path, explorer: Web, *options: str):
    genesis = explorer.get("status")["genesis_hash"]
    return CliRunner().invoke(app, ["proof", "verify", str(path), "--genesis", genesis, *options])


@pytest.mark.slow
def test_the_command_verifies_the_saved_proof_of_a_block(page: Page, explorer: Web, tmp_path: Path) -> None:
    page.open("?proofs&block=5")
    saved = page.download("a[download]", tmp_path / "saved")
    verified = verify(saved, explorer)
    assert (verified.exit_code, "height 5," in verified.stdout) == (0, True)
    assert '"p2pledger.proof.verify/1"' in verify(saved, explorer, "--json").stdout
    assert "proves a block, not a holding" in verify(saved, explorer, "--amount", "1").stderr
    data = saved.read_bytes()
    saved.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    assert verify(saved, explorer).exit_code == 1


@pytest.mark.slow
def test_the_verdict_follows_the_genesis_hash(page: Page, explorer: Web) -> None:
    page.open("?proofs&block=5")
    assert "The proof is valid" in page.text()
    field = page.driver.find_element("name", "genesis")
    for genesis, words in (("ab" * 32, "invalid"), (explorer.get("status")["genesis_hash"], "valid")):
        field.clear()
        field.send_keys(genesis)
        assert f"The proof is {words}" in page.text()


@pytest.mark.slow
def test_no_present_holding_is_proved_under_a_past_height(page: Page) -> None:
    page.open(f"?proofs&account=broker-3&asset={CND}&at=4")
    assert "A past holding cannot be proved" in page.text()
    assert "Fetch and verify" not in page.text()
    page.picture("proof-past")


@pytest.mark.slow
def test_a_holding_is_proved_over_plain_http_and_saved(page: Page, explorer: Web, tmp_path: Path) -> None:
    page.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    page.driver.get(f"{page.address.replace('127.0.0.1', NAME)}/?proofs&account=broker-3&asset={CND}")
    page.wait()
    assert page.run("return [isSecureContext, typeof crypto.subtle]") == [False, "undefined"]
    page.press(Keys.TAB, Keys.ENTER)  # past the menu
    page.use("Fetch and verify the proof")
    page.sees("The proof is valid")
    assert "Free 1,000,000" in page.text()
    page.picture("proof")
    page.use(page.text("a[download]"))
    [saved] = wait_until(lambda: list(tmp_path.glob("*.proof")), interval_s=0.05)
    data = saved.read_bytes()
    assert check_holding(data, bytes.fromhex(explorer.get("status")["genesis_hash"])).free == 1_000_000
    assert verify(saved, explorer).exit_code == 0
    saved.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    page.choose("main input[type=file]", saved)
    page.sees("The proof is invalid")
    page.logged("browser")  # It warns of any download over plain HTTP.

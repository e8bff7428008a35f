"""The runnable pages and the examples of the last release run on today's code, after its documented upgrade steps.

They come from the Git history. ``make test-docs`` runs them all, and CI deals them into its shares.
"""

import os
import re
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

from p2pledger import sync
from p2pledger.cluster.index_folder import folder_of
from tests.documented_commands import Command, commands, run_all
from tests.example_programs import assert_runs
from tests.released.history import RELEASED, REPOSITORY, source_of
from tests.released.surface.steps import upgrade_steps
from tests.services.web.conftest import key_file, served

pytestmark = [pytest.mark.slow, pytest.mark.full_size]
RELEASE = RELEASED[-1]
CLEAN_UP = Command(0, "trap 'p2pledger cluster down || true; kill $(jobs -p) || true' EXIT")
"""A page that fails leaves no node running."""


class Edit(NamedTuple):
    """An upgrade step, as a user applies it to the files of the release."""

    step: str
    """Words from its row in the changelog or on the upgrade page."""
    files: str
    old: str
    new: str


OTHER_REGISTER = "that leaves out another register of its security"
TIMETABLE = "A new book must state its `timetable`"
EDITS = (
    *(
        Edit(TIMETABLE, f"docs/{page}.md", "--tick 0.01 --lot 1", "--tick 0.01 --lot 1 --timetable ''")
        for page in ("integrating/fix", "market/exchange", "market/omnibus")
    ),
    Edit(TIMETABLE, "docs/operating/venues.md", "members_only = true }", "members_only = true, timetable = [] }"),
    Edit(
        "`--accept-risk revealed-owner`",
        "docs/market/confidential.md",
        "--amount 15",
        "--amount 15 --accept-risk revealed-owner",
    ),
    Edit(
        "`publish_price` needs its `day`",
        "docs/start/programs.md",
        '"CSI-300", price)',
        '"CSI-300", price, day="today UTC")',
    ),
    Edit(
        OTHER_REGISTER, "docs/market/contracts.md", "--by CCDC --per 1000000", "--by CCDC --per 1000000 --all-registers"
    ),
    Edit(
        OTHER_REGISTER, "docs/market/corporate-actions.md", "--kind split", "--accept-risk other-register --kind split"
    ),
    Edit(OTHER_REGISTER, "docs/market/overview.md", "--kind interest", "--all-registers --kind interest"),
    Edit(
        "`import` with discrepancies",
        "docs/start/settlement-day.md",
        "$ p2pledger import birch.csv --party Birch --own-side -d birch",
        "$ p2pledger import birch.csv --party Birch --own-side -d birch || test $? = 1",
    ),
    Edit("`cluster up --rules 9`", "docs/operating/running-a-network.md", "--rules 1", "--rules 9"),
    Edit("Remove `strict_once=`", "docs/integrating/idempotency.md", ", strict_once=True", ""),
    Edit("Remove `strict_once=`", "examples/service/payments_*.py", ", strict_once=True", ""),
    Edit(
        "`use_strict_once()`", "examples/node_in_asyncio.py", "        await node.ledger.client.use_strict_once()\n", ""
    ),
    Edit(
        "A program that rebuilds an HTTP draft's body must add it",
        "examples/service/pay.mjs",
        "fee, [transfer]]);",
        "fee, [transfer, stamp(file.subarray(file.indexOf(encode(transfer)) + encode(transfer).length))]]);\n"
        "function stamp(at) { return [49, at.subarray(4, 20), at.readBigUInt64BE(21), hex(''), hex(''), [], 0]; }",
    ),
)


def files_of_release(text, *paths):
    """Return the release's files that contain this text; none without the history."""
    command = ["git", "grep", "-l", "-F", text, RELEASE, "--", *paths]
    found = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True) if shutil.which("git") else None
    return [line.partition(":")[2] for line in found.stdout.splitlines()] if found else []


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """The release's pages and examples, with the edits."""
    root = source_of(RELEASE, tmp_path_factory.mktemp("release") / RELEASE)
    version = re.search(r'__version__.* = "(.+)"', (root / "p2pledger/__init__.py").read_text("utf-8"))[1]
    shutil.rmtree(root / "p2pledger")  # Nothing may import it by accident.
    steps = " ".join(upgrade_steps(version))
    for edit in EDITS:
        assert edit.step in steps, "an edit needs a documented step"
        for path in root.glob(edit.files):
            text = path.read_text("utf-8")
            assert edit.old in text, (path, edit)
            path.write_text(text.replace(edit.old, edit.new), "utf-8")
    return root


def with_free_ports(page):
    """Replace the fixed ports of a page's nodes, since today's page may run at the same time."""
    fixed = re.compile(r"(?<=127\.0\.0\.1:)17\d{3}")
    with ExitStack() as stack:
        free = {port: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for port in {*fixed.findall(page)}}
        return fixed.sub(lambda port: str(free[port[0]].getsockname()[1]), page)


def scripts_in(page: Path):
    return [each.script for each in commands(page.read_text("utf-8"))] if page.exists() else []


@pytest.mark.parametrize("name", files_of_release("<!-- runnable -->", "README.md", "docs/*.md", ":!docs/internals"))
def test_a_page_runs(release, name, tmp_path):
    page = (release / name).read_text("utf-8")
    if scripts_in(release / name) == scripts_in(REPOSITORY / name):
        pytest.skip("today's page has the same commands, and test_documented_commands.py runs them")
    status, output = run_all([CLEAN_UP, *commands(with_free_ports(page))], tmp_path)
    assert status == 0, f"{name} ended with {status}:\n{output}"


@pytest.mark.parametrize("name", files_of_release("p2pledger", ":(glob)examples/*.py"))
def test_an_example_runs(release, name, tmp_path):
    assert_runs(sys.executable, release / name, tmp_path / "folder", os.environ)


def test_the_trade_against_ethereum_runs(release, tmp_path):
    output = subprocess.check_output([sys.executable, release / "examples/ethereum/demo.py"], cwd=tmp_path, text=True)
    assert output.splitlines() == ["the buyer got 50 bonds", "the seller got 5,012.50 tokens"]


def test_the_services_pass_their_own_tests(release, tmp_path):
    folder = shutil.copytree(release / "examples/service", tmp_path / "service")
    done = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=folder, capture_output=True, text=True)
    assert "3 passed" in done.stdout, done.stdout


@pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")
def test_the_javascript_example_pays(release, tmp_path):
    terms = re.search(r'\{\n  "network_id".*?\}', (release / "docs/integrating/http-api.md").read_text("utf-8"), re.S)[
        0
    ]
    with sync.Cluster(1, seed=7, processes=False, index=True) as cluster, served(folder_of(cluster.directory)) as web:
        (tmp_path / "terms.json").write_text(terms.replace("NETWORK_ID", cluster.genesis.network_id.hex()))
        arguments = web.address.rstrip("/"), key_file(cluster, "broker-1"), "terms.json"
        command = ["node", release / "examples/service/pay.mjs", *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=90)
    assert (done.stderr, done.stdout.splitlines()[-1:]) == ("", ["final ok"])

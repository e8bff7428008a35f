"""Keys on the volumes of Kubernetes, which belong to a group of the pod."""

import os
import shutil
from pathlib import Path

import pytest

from p2pledger.client.access.cards import InstitutionCard
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.engine.directory.config import KEY_FILE, load_keypair
from p2pledger.engine.directory.restore_detection import ORIGINAL_MARKER_FILE, mark_original, require_original
from p2pledger.engine.signers.external import ExternalSigner
from p2pledger.primitives.errors import BadConfiguration
from tests.deploy.volumes import apply_fs_group, project


@pytest.fixture
def bank(tmp_path: Path) -> Institution:
    return Institution.make(
        tmp_path / "bank", InstitutionCard("Bank", roles=("bank",), address="ledger.bank.example:7400")
    )


def test_keys_are_open_to_a_group_of_the_process_and_to_nobody_else(
    bank: Institution, monkeypatch: pytest.MonkeyPatch
) -> None:
    KeyFile("Desk", ExternalSigner(["true"], bytes(32))).save(desk := bank.directory / "desk.json")
    apply_fs_group(bank.directory)
    key, group = bank.node_folder / KEY_FILE, os.getegid()

    def assert_refused() -> None:
        with pytest.raises(BadConfiguration, match="can be read by others"):
            load_keypair(bank.node_folder)
        with pytest.raises(BadConfiguration, match="others must not write to it"):
            KeyFile.load(desk)

    monkeypatch.setattr(os, "getegid", lambda: group + 1)
    monkeypatch.setattr(os, "getgroups", list)
    assert_refused()
    monkeypatch.setattr(os, "getgroups", lambda: [group])
    assert load_keypair(bank.node_folder).public_key.hex() == bank.card.node_key
    assert KeyFile.load(desk).name == "Desk"
    key.chmod(0o664)
    desk.chmod(0o662)
    assert_refused()


def test_keys_may_be_links_into_a_secret_that_is_made_again(bank: Institution, tmp_path: Path) -> None:
    key, secret, keys = bank.node_folder / KEY_FILE, tmp_path / "secret", bank.member_key_file.parent
    files, member = {KEY_FILE: key.read_bytes()}, {"Bank.json": bank.member_key_file.read_bytes()}
    shutil.rmtree(keys)
    project(keys, member, 0o440)
    project(secret, files, 0o440)
    key.unlink()
    key.symlink_to(secret / KEY_FILE)
    mark_original(bank.node_folder)

    project(secret, files, 0o440)
    require_original(bank.node_folder)
    assert load_keypair(bank.node_folder).public_key.hex() == bank.card.node_key
    assert list(load_keys(bank.directory)) == ["Bank"]
    with pytest.raises(BadConfiguration, match="is a copy"):
        require_original(shutil.copytree(bank.node_folder, tmp_path / "copy", symlinks=True))

    target = key.stat()
    # By an earlier release.
    (bank.node_folder / ORIGINAL_MARKER_FILE).write_text(f"1 {target.st_ino} {target.st_ctime_ns}\n")
    require_original(bank.node_folder)
    project(secret, files, 0o644)  # The default mode of a Secret.
    with pytest.raises(BadConfiguration, match="can be read by others"):
        load_keypair(bank.node_folder)

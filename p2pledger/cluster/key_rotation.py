"""Replaces a member's key on the ledger and in its file, while its services go on signing.

    step                                              valid on the ledger     in the key file
    1. store the new key as FILE.next                 old                     old
    2. add it to each policy that has the old key     old and new             old
    3. keep a copy of the file, and replace it        old and new             new
    4. wait for running clients to change over        old and new             new
    5. remove the old key from the policies           new                     new
    6. delete FILE.next                               new                     new

The file's key is valid after every step, so an interruption locks nobody out. While FILE.next exists, another run
continues with that key. A policy has a version, so a transaction of an interrupted run cannot undo a later step.

Only policies that the local keys satisfy are changed. A second key gives their holder no power that it lacked.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.client.confidential.reading import all_pools
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.failover import read_with_retry
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.engine.signers.encrypted import EncryptedKey
from p2pledger.engine.signers.hardware import Pkcs11Key, Pkcs11Token
from p2pledger.engine.signers.passphrases import passphrase_for_new_key
from p2pledger.engine.signers.retired import current_path, retired_path
from p2pledger.engine.storage.files import remove_durably, write_durably
from p2pledger.engine.storage.lock import DirectoryLock
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.hashing import KEY_CHECK_TAG
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.policies import MAX_POLICY_KEYS, Policy

_ATTEMPTS: Final = 3
_TIMEOUT_S: Final = 120.0


@dataclass(frozen=True, slots=True)
class Rotation:
    """A finished rotation. The accounts in ``unchanged`` still have the old key, or an earlier one.

    ``pools`` are the assets whose confidential notes the party reads, as keeper or regulator, with the old key.
    """

    path: Path
    retired: Path
    old_key: bytes
    new_key: bytes
    accounts: tuple[bytes, ...]
    unchanged: tuple[bytes, ...]
    pools: tuple[bytes, ...]


def rotate_key(
    directory: Path,
    member: str = "",
    *,
    path: Path | None = None,
    source: Pkcs11Token | Path | None = None,
    accounts: Sequence[str] = (),
    overlap_s: float = 30.0,
    report: Callable[[str], None] = lambda step: None,
) -> Rotation:
    """Rotate a party's key file, or finish its rotation. ``source`` generates the new key, or is its file.

    ``accounts`` also lose the keys that earlier rotations of this file left in them. Raises InvalidInput.
    """
    remote = RemoteNetwork(directory)
    if not (member := member or (remote.institution.card.name if remote.institution else "")):
        raise InvalidInput("a cluster has many members", hint="Name the one whose key to rotate", code="usage")
    try:
        known = [remote.consortium.account(each) for each in (member, *accounts)]
    except InvalidInput as error:
        if error.code == "unknown_member" and remote.institution and member == remote.institution.card.name:
            error.hint += ". A clerk names her firm: p2pledger keys rotate FIRM"
        raise
    path = path or _find_key_file(remote, member, known[0])
    KeyFile.load(path)
    if path.is_symlink() or current_path(path) != path:
        raise InvalidInput("a link or a retired key file cannot be rotated", where=str(path), code="usage")
    if path.stat().st_uid != os.geteuid():  # Its services could not read the new file.
        raise InvalidInput(
            "another user owns the key file", where=str(path), hint="Run this as that user", code="usage"
        )
    with ExitStack() as held:
        held.callback(DirectoryLock(path.parent, "p2pledger keys rotate").release)
        with allow_stale() as marks:
            wanted = remote.consortium.policy_keys(known[0])
        if not marks and _reinstate_key(path, wanted):  # A stale node may still show a withdrawn key.
            report("the ledger has an earlier key of this file, so the rotation starts from that one")
            remote = RemoteNetwork(directory)
        return trio.run(_Rotator(remote, member, known, path, report).run, source, overlap_s)


def _find_key_file(remote: RemoteNetwork, member: str, account: bytes) -> Path:
    wanted, paths = remote.consortium.policy_keys(account), sorted((remote.directory / "keys").glob("*.json"))
    valid = [path for path in paths if KeyFile.load(path).keypair.public_key in wanted]
    found = [path for path in valid if current_path(path) == path] or list({*map(current_path, valid)})
    if len(found) != 1:
        what = f"{len(found) or 'no'} key files here sign for {member}"
        raise InvalidInput(what, hint="Name the one to rotate with --key FILE", code="usage" if found else "no_key")
    return found[0]


def _reinstate_key(path: Path, wanted: Collection[bytes]) -> bool:
    """Swap the file's key for a retired one if only that is valid, as after a restore. Return whether it did."""
    current = KeyFile.load(path).keypair.public_key
    for each in () if current in wanted else sorted(path.parent.iterdir()):
        if each != path == current_path(each) and KeyFile.load(each).keypair.public_key in wanted:
            # The names after real keys may be taken by other retired keys.
            write_durably(retired_path(path, sha256(current).digest()), data := path.read_bytes(), mode=0o600)
            if (begun := path.with_name(f"{path.name}.next")).exists() and begun.read_bytes() == data:
                remove_durably(begun)
            each.replace(path)
            return True
    return False


class _Rotator:
    def __init__(
        self, remote: RemoteNetwork, member: str, accounts: list[bytes], path: Path, report: Callable[[str], None]
    ) -> None:
        self._remote, self._member, self._path, self._report = remote, member, path, report
        self._account, *self._named = accounts
        self._next = path.with_name(f"{path.name}.next")
        self._current = KeyFile.load(path)
        self._keys = {each.public_key: each for each in remote.consortium.member_keys.values()}
        retired = (each for each in path.parent.iterdir() if each != path == current_path(each))
        self._retired = {key.public_key: key for key in (KeyFile.load(each).keypair for each in retired)}
        self._keys = self._retired | self._keys
        self._proofs: dict[bytes, bytes] = {}
        """The signatures of the old and the new key, for which a closed network lists all accounts with these keys."""

    async def run(self, source: Pkcs11Token | Path | None, overlap_s: float) -> Rotation:
        institution = self._remote.institution
        # A node's key also finds earlier keys in the accounts of strangers.
        async with self._remote.connect(
            "" if institution is None or institution.card.has_node else self._member
        ) as client:
            for account in self._named:
                keys = dict(Policy.decode((await client.party(account)).policy).keys)
                if keys.keys().isdisjoint({self._current.keypair.public_key, *self._retired}):
                    what = f"account {account.hex()} has neither this key nor an earlier one"
                    raise InvalidInput(what, where=str(self._path), code="no_key")
            policy = Policy.decode((await client.party(self._account)).policy)
            old, new = self._load_keys(policy, source)
            self._proofs = {each.public_key: each.sign(KEY_CHECK_TAG + self._account) for each in (old, new)}
            pools = await read_with_retry([client], partial(self._find_pools, client), _TIMEOUT_S)
            self._report(f"the new key is {new.public_key.hex()}. If this is interrupted, repeat the same command")
            await self._change_policies(client, old.public_key, new.public_key, keeps_old=True)
            self._report("both keys are valid")
            retired = self._replace_file(old, new)
            await client.replace_key(old.public_key, new)
            self._report(f"{self._path} has the new key; running services get {overlap_s:g} s to change over")
            await trio.sleep(overlap_s)
            policies = await self._change_policies(client, old.public_key, new.public_key, keeps_old=False)
            self._report("the old key is withdrawn")
        remove_durably(self._next)
        former = {old.public_key, *self._retired}
        unchanged = tuple(account for account, each in policies.items() if former & dict(each.keys).keys())
        changed = tuple(sorted(policies.keys() - unchanged))
        return Rotation(self._path, retired, old.public_key, new.public_key, changed, unchanged, pools)

    def _load_keys(self, policy: Policy, source: Pkcs11Token | Path | None) -> tuple[Keypair, Keypair]:
        """Return the old and the new key. The new one is on disk, and has signed."""
        old = self._keys.setdefault(self._current.keypair.public_key, self._current.keypair)
        if old.public_key not in dict(policy.keys):
            raise InvalidInput(f"this key does not sign for {self._member}", where=str(self._path), code="no_key")
        if not self._next.exists():
            if not policy.satisfied_by(self._keys) or len(policy.keys) == MAX_POLICY_KEYS:
                what = f"the policy of {self._member} needs other holders' keys, or has no room for another"
                hint = "Use 'p2pledger account set-policy', if necessary with --for-approval"
                raise InvalidInput(what, hint=hint, code="no_key")
            old.sign(KEY_CHECK_TAG + os.urandom(32))
            self._store_next(old, policy, source)
        new = KeyFile.load(self._next).keypair
        is_other = isinstance(source, Path) and KeyFile.load(source).keypair.public_key != new.public_key
        if is_other or (isinstance(source, Pkcs11Token) and getattr(new, "token", None) != source):
            hint = "Finish it first, without --new-key and --token"
            raise InvalidInput("a rotation to another key has begun", where=str(self._next), hint=hint, code="usage")
        new.sign(KEY_CHECK_TAG + os.urandom(32))
        if old.public_key == new.public_key:
            old = KeyFile.load(retired_path(self._path, new.public_key)).keypair
        self._keys[new.public_key] = new
        return self._keys.setdefault(old.public_key, old), new

    def _store_next(self, old: Keypair, policy: Policy, source: Pkcs11Token | Path | None) -> None:
        source = source or (old.token if isinstance(old, Pkcs11Key) else None)
        if isinstance(source, Path):
            new = KeyFile.load(source).keypair
            nodes = [each.public_key for each in self._remote.consortium.node_keys.values()]
            if new.public_key in (*self._keys, *dict(policy.keys), *nodes):
                hint = "Make a new key, outside keys/"
                raise InvalidInput("this key is in use, or was before", where=str(source), hint=hint, code="key_in_use")
            new.sign(KEY_CHECK_TAG + os.urandom(32))
        elif source is not None:
            new = source.generate_for(self._current.name, "member")
            new.timeout_s = getattr(old, "timeout_s", new.timeout_s)
        elif old.is_external:
            hint = "Make a key in the signer, write its file with 'p2pledger keys external', and give it as --new-key"
            raise InvalidInput("an external signer holds this key", hint=hint, code="usage")
        else:
            new = Keypair.from_seed(os.urandom(32))
        is_encrypted = not new.is_external and EncryptedKey in (type(old), type(new))
        passphrase = passphrase_for_new_key(self._path) if is_encrypted else None
        KeyFile(self._current.name, new)._write(self._next, passphrase, fresh=False)

    def _replace_file(self, old: Keypair, new: Keypair) -> Path:
        retired, mode = retired_path(self._path, new.public_key), self._path.stat().st_mode & 0o660
        if self._current.keypair.public_key == old.public_key:
            write_durably(retired, self._path.read_bytes(), mode=mode)
            write_durably(self._path, self._next.read_bytes(), mode=mode)
        former = {key.hex() for key in (old.public_key, *self._retired)}
        if (institution := self._remote.institution) and institution.card.member_key in former:
            replace(institution, card=replace(institution.card, member_key=new.public_key.hex())).save_card()
        return retired

    async def _change_policies(self, client: Client, old: bytes, new: bytes, *, keeps_old: bool) -> dict[bytes, Policy]:
        """Give the new key the old one's weight wherever possible, and return the policies with any key of the file.

        Anybody can put a key into a policy, so only a failure for the party's own account is an error.
        """
        outcome, former = None, {old, *self._retired}
        for attempt in range(_ATTEMPTS + 1):
            policies = await read_with_retry([client], partial(self._find_policies, client, {*former, new}), _TIMEOUT_S)
            intents = {}
            for account, policy in policies.items():
                replaced = former if account in self._named else {old}  # A retired key may no longer be able to sign.
                if (keys := _rotated_keys(policy, replaced, new, keeps_old)) and policy.satisfied_by(self._keys):
                    change = SetPolicy(account, Policy(policy.threshold, keys, policy.version + 1))
                    intents[account] = TransactionIntent([change], self._account, self._signers(policies, account))
            if not intents or attempt == _ATTEMPTS:
                break
            await client.execute_intents([*intents.values()], _TIMEOUT_S)
            outcome = intents[self._account].outcome if self._account in intents else outcome
        own = dict(policies[self._account].keys) if self._account in policies else {}
        if new not in own or (old in own and not keeps_old):
            if outcome is not None:
                outcome.check()
            raise InvalidInput(f"somebody else has changed the policy of {self._member}", code="no_key")
        return policies

    def _signers(self, policies: Mapping[bytes, Policy], account: bytes) -> list[Keypair]:
        """Return the local keys of an account, and those of the party, which pays the fee."""
        keys = {key for each in {account, self._account} & policies.keys() for key, _ in policies[each].keys}
        return [self._keys[key] for key in sorted(keys & self._keys.keys())]

    async def _find_pools(self, client: Client) -> tuple[bytes, ...]:
        pools = [pool for pool in (await all_pools(client))[1].values() if pool.status != "closed"]
        return tuple(pool.asset for pool in pools if self._account in (pool.keeper, pool.regulator))

    async def _find_policies(self, client: Client, keys: set[bytes]) -> dict[bytes, Policy]:
        """Return the policies that have any of these keys."""
        proofs = self._proofs
        search = partial(client.account_keys, self._account, [*proofs, *keys - proofs.keys()], [*proofs.values()])
        try:
            lines = (await fetch_all_pages(search)).statement.lines
        except RequestFailed as error:
            if error.code == "unknown_view":
                error.what, error.why = "the node's release cannot find the accounts that have a key", ""
                error.hint = (
                    "Upgrade it, or remove the key from each account with 'set-policy --accept-risk remaining-key'"
                )
            raise
        found = {
            line.account: Policy(line.threshold, tuple((each.key, each.weight) for each in line.keys), line.version)
            for line in lines
        }
        for account in self._named:
            found[account] = Policy.decode((await client.party(account)).policy)
        return {account: policy for account, policy in found.items() if keys & dict(policy.keys).keys()}


def _rotated_keys(policy: Policy, old: set[bytes], new: bytes, keeps_old: bool) -> tuple[tuple[bytes, int], ...]:
    """Return a policy's keys after a step; empty if the step does not change them."""
    weights = dict(policy.keys)
    if found := old & weights.keys():
        weights[new] = max(weights[key] if keeps_old else weights.pop(key) for key in found)
    is_valid = len(weights) <= MAX_POLICY_KEYS and sum(weights.values()) >= policy.threshold
    return tuple(sorted(weights.items())) if is_valid and weights != dict(policy.keys) else ()

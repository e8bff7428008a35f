"""Checks and enters the standing data: parties and instruments. The ledger has each name and each asset once."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.keyfiles import KeyFile, key_path
from p2pledger.client.api.checks.unit_prices import explain_doubtful_books
from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.parties.registration import GRANTED_BY_DEPOSITORIES
from p2pledger.primitives.chain.transactions import Define, Open, Pay
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.drafts import ExecuteDraft
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.instruments import is_valid_currency
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.market.parties import RegisterParty, RoleNumber, is_valid_country, is_valid_lei
from p2pledger.primitives.names import (
    AssetKind,
    asset_id,
    asset_text,
    is_valid_isin,
    match_known_name,
    opened_account_id,
    suggest_name,
)
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.directory import DirectoryLine
from p2pledger.primitives.responses.queries import AssetLine
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.text.countries import ISO_COUNTRIES
from p2pledger.primitives.text.prices import read_price
from p2pledger.services.face_values import face_value_of
from p2pledger.services.importing.customers import Customers
from p2pledger.services.importing.descriptions import Descriptions, described_key
from p2pledger.services.importing.market import END_CUSTOMER_ROLES, Market, require_same
from p2pledger.services.importing.sending import Job, Sender, pages_of, refusal
from p2pledger.services.importing.staging import PAGE, BadCell, Row, Staging, State
from p2pledger.services.importing.vocabulary import FACE

_MAX_DECIMALS: Final = 18
_SAVING_THREADS: Final = 16
_MAX_NAMED: Final = 10
_INVITED_FEES: Final = 4
"""Accepting an invitation takes up to two operations. The rest allows for a second attempt, or a higher fee."""


class Standing:
    def __init__(self, market: Market, staging: Staging, sender: Sender) -> None:
        self._market, self._staging, self._sender = market, staging, sender
        self._skeletons: dict[str, str] = {}
        self._leis: dict[str, str] = {}
        self._keys: list[KeyFile] = []
        self._openings: list[Job] = []
        self._registrations: list[Job] = []
        self._invited: dict[int, str] = {}
        """The rows whose party the sponsor has invited, each with its warning."""
        self._oddities: list[str] = []
        self._definitions: list[Job] = []
        self._customers, self._descriptions = Customers(market, staging), Descriptions(market, staging)

    @property
    def has_new_parties(self) -> bool:
        return bool(self._registrations)

    def warnings(self) -> Iterator[str]:
        yield from islice(self._invited.values(), _MAX_NAMED)
        yield from self._oddities[:_MAX_NAMED]
        yield from self._customers.warnings()
        yield from self._descriptions.warnings()

    async def check(self) -> None:
        staging, bad_names = self._staging, self._market.bad_names
        known = self._market.parties.values()
        self._skeletons = {self._market.skeleton(line.name): line.name for line in known}
        self._leis = {line.lei: line.name for line in known if line.lei}
        await staging.check("parties", self._check_party, self._prefetch_parties)
        bad_names.update(row.data[0] for row in staging.rows("parties", State.UNREADABLE, State.FAILED))
        for row in staging.rows("parties", State.NEW, State.PRESENT):  # A broker's row may follow its customers'.
            await self._check_broker(row)
        await staging.check("instruments", self._check_instrument)
        for row in staging.rows("instruments", State.UNREADABLE, State.FAILED):
            bad_names.update((row.data[0], f"{row.data[0]}@{row.data[1]}"))

    async def _prefetch_parties(self, page: list[Row]) -> None:
        await self._market.prefetch(self._market.known_account(row.data[0]) for row in page)

    async def _check_broker(self, row: Row) -> None:
        name, _, _, _, sponsor, _, *broker = row.data
        try:
            if any(broker) and await self._customers.check(row, self._market.known_account(name), broker[0], sponsor):
                self._staging.mark(row, State.NEW)
        except BadCell as bad:
            self._market.bad_names.add(f"{broker[0]}/{name}")
            self._staging.refuse(row, bad)

    async def _check_party(self, row: Row) -> None:
        market = self._market
        name, role_names, country, lei, sponsor_name, public_key, *broker = row.data
        if not is_valid_name(name):
            raise BadCell("name", "a name needs a letter or a digit, and only printable characters of Unicode 3.2")
        self._staging.claim("parties", market.skeleton(name).encode(), row, "name")
        roles = _roles(role_names)
        if not is_valid_country(country):
            raise BadCell("country", f"{country!r} is not a two-letter country code (ISO 3166), such as CN")
        if lei and not is_valid_lei(lei):
            raise BadCell(
                "lei", f"{lei} is not a valid LEI: an LEI has 20 characters, and ends in two check digits (ISO 17442)"
            )
        if public_key and not re.fullmatch("[0-9A-F]{64}", public_key):
            raise BadCell("public_key", "it must have 64 hexadecimal digits")
        if account := market.find_party(name):
            present = market.parties[account]
            require_same("roles", " ".join(sorted(roles)), " ".join(sorted(present.roles)))
            require_same("country", country, present.country or country)  # Founders may have none.
            require_same("lei", lei or present.lei, present.lei)
            policy = Policy.decode((await market.party(account)).policy)
            if public_key and policy.version == 1 and bytes.fromhex(public_key) not in dict(policy.keys):
                raise BadCell("public_key", f"{name} is on the ledger with another key")
            market.listed.add(account)
            return self._staging.mark(row, State.PRESENT)
        if other := self._skeletons.get(market.skeleton(name)):
            raise BadCell("name", f"it could be confused with {other}, which is already on the ledger")
        if not lei and roles != [Role.INVESTOR]:
            raise BadCell("lei", "it is empty, but every party except an investor needs an LEI")
        if lei and self._leis.setdefault(lei, name) != name:
            raise BadCell("lei", f"it is the LEI of {self._leis[lei]}")
        if country not in ISO_COUNTRIES.split():
            self._oddities.append(f"the country {country} of {name} is not in ISO 3166")
        if (label := party_label(name)) != name:
            self._oddities.append(f"the name {label} is shown in quotes, to tell it from BROKER/CUSTOMER")
        sponsor = await self._sponsor(sponsor_name, roles, is_customer=any(broker))
        key = market.keypairs.get(bytes.fromhex(public_key)) if public_key else None
        salt, numbers = self.salt(name), tuple(sorted(RoleNumber[role.name] for role in roles))
        account = self._drafted_account(name, bytes.fromhex(public_key), broker[0] if broker else "")
        if public_key and not (account or key):
            if account := await self._invited_account(salt, bytes.fromhex(public_key), sponsor):
                inviter = market.name(sponsor)
                self._invited[row.id] = f"{name} has yet to accept the invitation of {inviter}, who can renew it"
        if not account:
            is_intermediary = any(broker) and not END_CUSTOMER_ROLES.issuperset(roles)
            if is_intermediary and not public_key and not market.is_own(sponsor):  # Later imports would act as it.
                raise BadCell("public_key", "a customer that is neither an investor nor an issuer keeps its own key")
            key = key if public_key else self._key(name)
            account = self._plan_account(row, salt, key.public_key if key else bytes.fromhex(public_key), bool(key))
        registration = RegisterParty(sponsor, account, name, lei, country, numbers)
        self._registrations.append(Job(row, salt, (registration,), (sponsor, account), (sponsor,)))
        market.add_party(DirectoryLine(account, name, tuple(roles), lei, country, account), key)
        return market.listed.add(account)

    def _drafted_account(self, name: str, public_key: bytes, broker: str) -> bytes:
        """Return the account that another party's import has opened for a row, and asks us to register.

        Anybody can post a draft with this name. So it counts only if the account was opened for the row's key or,
        if the row has none, by the row's broker.
        """
        salt = self.salt(name)
        for poster, registration in self._sender.registrations_by_others(salt):
            if public_key:
                if registration.party == opened_account_id(poster, salt, Policy.of(public_key).values()):
                    return registration.party
            elif poster == self._market.known_account(broker):
                return registration.party
        return b""

    async def _invited_account(self, salt: bytes, public_key: bytes, sponsor: bytes) -> bytes:
        """Return the account that the sponsor's own import has opened for a row, unless that import is ours.

        The sponsor's draft does not ask us to sign, so we cannot read it.
        """
        if self._market.is_own(sponsor) or self._sender.has_draft(salt):
            return b""
        account = opened_account_id(sponsor, salt, Policy.of(public_key).values())
        try:
            await self._market.client.party(account)
        except RequestFailed as error:
            if error.code not in ("unknown_account", "not_entitled"):
                raise
            return b""
        return account

    def _plan_account(self, row: Row, salt: bytes, public_key: bytes, is_key_here: bool) -> bytes:
        """Plan to open a party's account, and return it. An invited party also gets the money for its fees."""
        opener, policy, fee = self._market.own[0], Policy.of(public_key), self._market.fee
        account = opened_account_id(opener, salt, policy.values())
        payment = (Pay(opener, account, _INVITED_FEES * fee),) if fee and not is_key_here else ()
        self._openings.append(Job(row, b"", (Open(opener, salt, policy), *payment), (opener,)))
        return account

    def salt(self, name: str) -> bytes:
        """Return the salt of a new party's account."""
        return salt_of("party", self._market.skeleton(name))

    async def _sponsor(self, name: str, roles: Sequence[Role], *, is_customer: bool) -> bytes:
        market = self._market
        if name:
            sponsor = await market.account("sponsor", name)
        else:
            sponsor = await market.default_sponsor() or (self._customers.depository() if is_customer else b"")
            if not sponsor:
                raise BadCell("sponsor", "name a depository or an operator as the sponsor: none has its keys here")
            await market.read_policy(sponsor)
        its_roles = market.parties[sponsor].roles if sponsor in market.parties else ()
        if Role.OPERATOR not in its_roles:
            if Role.DEPOSITORY not in its_roles:
                raise BadCell("sponsor", f"{name} is neither a depository nor an operator")
            if offices := sorted(set(roles) - GRANTED_BY_DEPOSITORIES):
                raise BadCell("roles", f"a depository cannot give the role {offices[0]}; that takes a vote")
        return sponsor

    def _key(self, name: str) -> Keypair:
        """Return the key that the directory has under this name, perhaps from a run that crashed, or a new one."""
        there = self._market.remote.consortium.member_keys
        if (known := match_known_name(name, there)) in there:
            return there[known]
        self._keys.append(KeyFile(name, Keypair.from_seed(os.urandom(32))))
        return self._keys[-1].keypair

    async def _check_instrument(self, row: Row) -> None:
        market = self._market
        code, register, name, issuer_name, decimals, face_value, quoted_in, local_codes, *further = row.data
        description = further[0] if further else {}
        kind = AssetKind.MONEY if is_valid_currency(code) else AssetKind.SECURITY
        if kind is AssetKind.SECURITY and not is_valid_isin(code):
            raise BadCell("instrument", f"{code} is neither a currency code nor an ISIN with its check digit")
        if register not in market.keepers:
            raise BadCell("register", f"there is no register {register}. Known: {', '.join(market.keepers)}")
        if decimals and not (decimals.isdecimal() and int(decimals) <= _MAX_DECIMALS):
            raise BadCell("decimals", f"it must be a whole number from 0 to {_MAX_DECIMALS}")
        asset, keeper = asset_id(f"{code}@{register}"), await market.read_policy(market.keepers[register])
        self._staging.claim("instruments", asset, row, "instrument")
        issuer = await market.account("issuer", issuer_name) if issuer_name else keeper
        market.listed.add(asset)
        setting = self._set_face_value(keeper, asset, kind, face_value) if face_value else ()
        if quoted_in == FACE and not face_value_of(market.face_values, asset):
            raise BadCell("face_value", "an instrument that is quoted in face amount needs one")
        market.describe(asset, quoted_in, local_codes)
        if present := market.assets.get(asset):
            require_same("name", name, present.name)
            require_same("decimals", decimals or str(present.decimals), str(present.decimals))
            await market.look_up([present.issuer])
            require_same("issuer", market.name(issuer if issuer_name else present.issuer), market.name(present.issuer))
            is_described = await self._descriptions.check(row, present, keeper, description)
            if setting and (doubts := await explain_doubtful_books(market.client, setting[0])):
                raise BadCell("face_value", f"{doubts[0]}. If that is meant, use 'asset set-face-value'")
            if setting:
                return self._definitions.append(Job(row, salt_of("face value", asset), setting, (keeper,)))
            return self._staging.mark(row, State.NEW if is_described else State.PRESENT)
        places = int(decimals or (2 if kind is AssetKind.MONEY else 0))
        market.add_asset(AssetLine(asset, kind, places, issuer, 0, 0, name))
        market.absent.add(asset)
        await self._descriptions.check(row, market.assets[asset], keeper, description)
        operations, signers = (
            (Define(asset, int(kind), places, issuer, name), *setting),
            tuple(dict.fromkeys((keeper, issuer))),
        )
        return self._definitions.append(Job(row, salt_of("instrument", asset), operations, signers, (issuer,)))

    def _set_face_value(self, keeper: bytes, asset: bytes, kind: AssetKind, text: str) -> tuple[SetFaceValue, ...]:
        """Return the operation that gives an asset its face value, unless the ledger has it."""
        market = self._market
        if present := market.face_values.get(asset_text(asset)):
            require_same("face_value", Decimal(text), present)
            return ()
        if kind is AssetKind.MONEY or not re.fullmatch(r"[0-9]{1,11}(\.[0-9]{1,8})?", text) or text == "0":
            raise BadCell("face_value", "only a security has one: above 0, with up to 11 digits and 8 decimals")
        market.face_values[asset_text(asset)] = Decimal(text)
        return (SetFaceValue(keeper, asset, read_price(text)),)

    async def enter(self, sender: Sender) -> None:
        """Save new keys, and send the steps in the order in which they need each other.

        Accounts come before parties, omnibus accounts and sub-accounts; assets come before their descriptions.
        """
        if not sender.is_dry_run:
            for start in range(0, len(self._keys), PAGE):
                await trio.to_thread.run_sync(self._save_keys, self._keys[start : start + PAGE])
        unopened = set()

        def opened(job: Job, outcome: Outcome) -> None:
            if outcome.code not in (Reason.OK, Reason.ACCOUNT_EXISTS):
                unopened.add(job.row.id)
                self._staging.fail(job.row, "", refusal(outcome, self._market))

        await sender.enter(pages_of(self._openings), opened)
        registrations = []
        for job in self._registrations:
            if job.row.id in self._invited:
                self._staging.mark(job.row, State.WAITING)
            elif job.row.id not in unopened:
                registrations.append(job)
        await sender.enter(pages_of(registrations), self._entered)
        await self._customers.enter(sender)
        await sender.enter(pages_of(self._definitions), self._entered)
        unfinished = self._staging.unfinished("instruments")
        descriptions = [job for job in self._descriptions.jobs if job.row.id not in unfinished]
        await sender.enter(pages_of(descriptions), self._described)

    def _save_keys(self, keys: Sequence[KeyFile]) -> None:
        folder = self._market.remote.directory / "keys"
        with ThreadPoolExecutor(_SAVING_THREADS) as pool:  # Each file waits for the disk twice. They wait together.
            list(pool.map(lambda key: key.save(free_key_path(folder, key.name)), keys))

    def _described(self, job: Job, outcome: Outcome) -> None:
        if not outcome.ok:
            return self._staging.fail(
                job.row, "", f"it is defined, but not described: {refusal(outcome, self._market)}"
            )
        self._market.absent.discard(described_key(job))
        return self._staging.mark(job.row, State.ENTERED)

    def _entered(self, job: Job, outcome: Outcome) -> None:
        """Record a row's outcome. ``asset_exists`` counts as present, since a killed run may just have sent it."""
        if outcome.code not in (Reason.OK, Reason.ASSET_EXISTS):
            return self._staging.fail(job.row, "", refusal(outcome, self._market))
        operation = job.operations[-1 if isinstance(job.operations[0], ExecuteDraft) else 0]
        assert isinstance(operation, RegisterParty | Define | SetFaceValue)
        self._market.absent.discard(operation.party if isinstance(operation, RegisterParty) else operation.asset)
        return self._staging.mark(job.row, State.ENTERED if outcome.ok else State.PRESENT)


def _roles(text: str) -> list[Role]:
    names = re.split(r"[\s,;/|]+", re.sub("central[ -]bank", "central_bank", text.lower()).strip(",;/| "))
    known = [role.value for role in Role]
    if unknown := [name for name in names if name not in known]:
        raise BadCell("roles", f"there is no role {unknown[0]!r}. {suggest_name(unknown[0], known)}")
    return [Role(name) for name in dict.fromkeys(names)]


def free_key_path(folder: Path, name: str) -> Path:
    """Return an unused path for a party's key file. The file holds the party's name, so any file name will do."""
    path = key_path(folder, name)
    return key_path(folder, f"{name}-{sha256(name.encode()).hexdigest()[:8]}") if path.exists() else path

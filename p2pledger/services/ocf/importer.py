"""One run of an import: read, check, create parties and assets, enter the history, issue the shares.

Like ``importing/``, it keeps no state of its own. The ledger has the number and the digest of the entries so far, so a
later run can verify them and resume.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial, reduce
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import trio

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.cap_table import fetch_cap_table
from p2pledger.engine.rpc.arguments import copy_signature
from p2pledger.engine.rpc.connection import ConnectionLost, RequestFailed, TimedOut
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.market.cap_table import (
    MAX_ENTRY_BYTES,
    MAX_IMPORTED,
    ImportedHolding,
    ImportHistory,
    IssueImported,
    PastEntry,
)
from p2pledger.primitives.market.cap_table_events import MAX_CERTIFICATES, extend_history_hash
from p2pledger.primitives.market.lookalikes import skeleton
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, is_valid_isin, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.cap_table import CapTable
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS
from p2pledger.services.importing.market import Market, PartialMarket
from p2pledger.services.importing.run import exclusive
from p2pledger.services.importing.sending import Job, Sender, refusal
from p2pledger.services.importing.staging import Progress, Row, Staging, State
from p2pledger.services.importing.standing import Standing
from p2pledger.services.ocf.package import Item, Package, read_package
from p2pledger.services.ocf.recorder import Identities
from p2pledger.services.ocf.terms import clipped
from p2pledger.services.ocf.translation import Plan, translate

_AGAIN: Final = "Run the same import again: it continues, and enters nothing twice"


@dataclass(frozen=True, slots=True)
class Report:
    """The outcome of an import.

    ``classes`` and ``parties`` map the package's identifiers to assets and names. Of the journal's ``entries``, this
    run ``entered`` some, or would have in a dry run. ``omitted`` names what the ledger does not keep. The import waits
    for ``drafts``, each with the parties that have yet to sign it.
    """

    company: str
    is_complete: bool
    is_dry_run: bool
    classes: Mapping[str, str]
    parties: Mapping[str, str]
    entries: int
    entered: int
    warnings: tuple[str, ...]
    omitted: tuple[str, ...]
    drafts: Mapping[str, tuple[str, ...]]


async def import_package(
    path: str | Path,
    directory: str | Path,
    *,
    company: str = "",
    register: str = "",
    parties: Mapping[str, str] | None = None,
    isins: Mapping[str, str] | None = None,
    money: Sequence[str] = (),
    dry_run: bool = False,
    node: str = "",
    timeout_s: float = 60.0,
    progress: Progress = lambda stage, done, total: None,
    same_parties: bool = False,
    ignored_fields: Sequence[str] = (),
) -> Report:
    """Import an OCF package into the network of a cluster's or an institution's ``directory``, with the keys there.

    The issuer and the stakeholders become parties under their legal names, or under ``company`` and the names that
    ``parties`` gives to their ids. New ones get keys in the directory. Each class becomes an asset in ``register``,
    under the ISIN that ``isins`` gives to its id, or a made-up one. ``money`` names the assets in which exercise prices
    are paid. An existing party is used if its key is there, or if ``parties`` names it. An individual whom the import
    of another company has created may be a namesake, and needs ``parties`` or ``same_parties``. ``ignored_fields``
    accepts the loss of fields that would otherwise be refused.

    Raises InvalidInput before anything is sent; if there are several errors, it has them all in ``errors``. After any
    other error, calling it again continues the import.
    """
    package = await trio.to_thread.run_sync(read_package, Path(path))  # An unreadable package needs no network.
    choices = _Choices(company, register, parties or {}, isins or {}, money, same_parties, ignored_fields, node)
    async with exclusive(Path(directory), progress):
        remote = RemoteNetwork(Path(directory), node=node)
        try:
            async with remote.connect(node=node) as client:
                market = PartialMarket(remote, client)
                await market.load()
                with Staging() as staging:
                    sender = Sender(market, staging, is_dry_run=dry_run, timeout_s=timeout_s)
                    steps = _Run(package, choices, market, staging, sender, progress)
                    await steps.check(Path(path))
                    return await steps.enter()
        except (TimedOut, ConnectionLost) as error:
            error.hint = _AGAIN
            raise


@copy_signature(import_package)
def import_package_sync(path: str | Path, directory: str | Path, **options: Any) -> Report:
    """Run ``import_package`` for a caller without Trio."""
    return trio.run(partial(import_package, path, directory, **options))


def made_up_isin(company: str, share_class: str) -> str:
    """Return an ISIN of the user-assigned country ZZ. It must never change: an import would not find its classes."""
    digest = sha256(f"{skeleton(company)}\0{share_class}".encode()).digest()
    body = "ZZ" + "".join("0123456789BCDFGHJKLMNPQRSTVWXYZ"[byte % 31] for byte in digest[:9])
    return next(isin for digit in "0123456789" if is_valid_isin(isin := body + digit))


@dataclass(frozen=True, slots=True)
class _Choices:
    """The user's options for an import, as passed to ``import_package``."""

    company: str
    register: str
    parties: Mapping[str, str]
    isins: Mapping[str, str]
    money: Sequence[str]
    same_parties: bool
    ignored_fields: Sequence[str]
    node: str


class _Standing(Standing):
    """Enters parties and assets.

    A new account's identifier also derives from the company, so other imports recognise it.
    """

    company = ""

    def salt(self, name: str, company: str = "") -> bytes:
        return salt_of("stakeholder", skeleton(company or self.company), super().salt(name))


class _Run:
    def __init__(
        self, package: Package, choices: _Choices, market: Market, staging: Staging, sender: Sender, progress: Progress
    ) -> None:
        self._package, self._market, self._staging, self._sender = package, market, staging, sender
        self._choices, self._progress, self._standing = choices, progress, _Standing(market, staging, sender)
        self._company, self._register = "", ""
        self._names: dict[str, str] = {}
        self._assets: dict[str, bytes] = {}
        self._origins: list[Item] = []

    def _add(self, table: str, item: Item, *cells: str) -> None:
        self._staging.add(table, self._staging.add_source(item.file), len(self._origins), cells)
        self._origins.append(item)

    def _raise_problems(self, hint: str) -> None:
        for problem in self._staging.problems():
            what = f"{problem.column}: {problem.cause}".lstrip(": ")
            self._package.refuse(self._origins[problem.row].error(what, hint=hint))
        self._package.raise_errors()

    async def _translate(self, package: Package, identities: Identities) -> Plan:
        today, ignored = self._market.now_ms // DAY_MS, self._choices.ignored_fields
        return await trio.to_thread.run_sync(translate, package, identities, today, ignored)

    async def check(self, path: Path) -> None:
        """Validate the package, its parties and its assets, and raise all errors together.

        The package is first translated with placeholder accounts, to learn which stakeholders need a party.
        """
        market, package = self._market, self._package
        trial = await trio.to_thread.run_sync(read_package, path)
        identities = Identities(
            bytes(32),
            lambda name: sha256(name.encode()).digest(),
            lambda name: asset_id(f"{made_up_isin('', name)}@OCF"),
            self._money,
        )
        outline = await self._translate(trial, identities)
        package.errors |= trial.errors
        for asset in map(asset_id, self._choices.money):
            if asset not in market.assets or market.assets[asset].kind != AssetKind.MONEY:
                package.refuse(InvalidInput(f"there is no money {asset_text(asset)}", code="unknown_asset"))
        with package.attempt():
            await self._stage(outline)
        self._raise_problems("--company, --party, --register and --isin choose other names")

    async def _stage(self, outline: Plan) -> None:
        """Check the parties and assets against the ledger, without writing."""
        market, package, issuer = self._market, self._package, self._package.issuer
        company, register = self._choices.company, self._choices.register
        parties, isins = self._choices.parties, self._choices.isins
        stakeholders, classes = package.by_id("stakeholders"), package.by_id("stock_classes")
        for what, given, known in (("stakeholder", parties, stakeholders), ("class", isins, classes)):
            for identifier in sorted(given.keys() - known.keys()):
                package.refuse(InvalidInput(f"the package has no {what} with the id {identifier}", code="usage"))
        if not market.own:
            hint = "Put the key file of a registered party into keys/"
            raise InvalidInput("no party's keys are here", where=str(market.remote.directory), hint=hint, code="no_key")
        own = (code for code, keeper in sorted(market.keepers.items()) if keeper in market.own[:1])
        self._register = register.upper() or next(own, "")
        if self._register not in market.keepers:
            what = f"there is no register {register}" if register else "no register keeper's key is available here"
            raise InvalidInput(what, hint=f"Give --register {' or '.join(market.keepers)}", code="usage")
        await self._look_up_parties(outline)
        self._company = await self._party(issuer, company or issuer.text("legal_name"), "--company NAME", bool(company))
        self._standing.company, taken = self._company, {market.skeleton(self._company)}
        account = market.find_party(self._company)
        has_begun = bool(account and market.keys_of(account) and await self._table(account))
        is_confirmed = self._choices.same_parties or has_begun  # Its first run has checked the parties.
        issuers = {each.issuer for each in market.assets.values()} & market.parties.keys()
        others = sorted(market.parties[each].name for each in issuers - {account})
        for identifier in outline.holders:
            with package.attempt():
                item = stakeholders[identifier]
                name = item.part("name").text("legal_name")
                if market.skeleton(name) in taken and identifier not in parties:
                    name = f"{name} ({identifier})"
                    package.warnings.add("two stakeholders have one name, so one becomes", name)
                name, option = parties.get(identifier, name), f"--party {identifier}=NAME"
                if market.skeleton(name) in taken and not market.find_party(name):
                    self._names[identifier] = name
                else:
                    self._names[identifier] = await self._party(item, name, option, identifier in parties)
                taken.add(market.skeleton(name))
                if not is_confirmed and identifier not in parties:
                    self._check_namesake(item, self._names[identifier], option, others)
        for identifier, item in classes.items():
            with package.attempt():
                isin = isins.get(identifier, "").upper() or made_up_isin(self._company, identifier)
                if not is_valid_isin(isin):
                    raise InvalidInput(f"{isin} is not an ISIN with a valid check digit", code="usage")
                decimals = str(outline.decimals[identifier])
                self._assets[identifier] = asset = asset_id(f"{isin}@{self._register}")
                name = market.assets[asset].name if asset in market.assets else clipped(item.text("name"), 64)
                self._add("instruments", item, isin, self._register, name, self._company, decimals, "", "", "")
        await self._standing.check()

    async def _look_up_parties(self, outline: Plan) -> None:
        """Look up all issuers, and each name that the company or a stakeholder may get."""
        names = [self._choices.company or self._package.issuer.text("legal_name"), *self._choices.parties.values()]
        stakeholders = self._package.by_id("stakeholders")
        for identifier in outline.holders:
            with suppress(InvalidInput):  # Staging reports it.
                name = stakeholders[identifier].part("name").text("legal_name")
                names += [name, f"{name} ({identifier})"]
        await self._market.look_up([*names, *{each.issuer for each in self._market.assets.values()}])

    def _check_namesake(self, item: Item, name: str, option: str, companies: Sequence[str]) -> None:
        """Report the use of an existing party.

        Refuse an individual who was created by the import of one of these companies.
        """
        market = self._market
        if (account := market.find_party(name)) is None or account.hex() == item.id:  # An export names accounts.
            return
        self._package.warnings.add("an existing party, whose key is here, gets the securities of", name)
        policies = [Policy.of(each.public_key).values() for each in market.keys_of(account)]
        for company in companies if item.raw_texts("stakeholder_type") != ["INSTITUTION"] else ():
            salt = self._standing.salt(name, company)
            if any(account == opened_account_id(market.own[0], salt, each) for each in policies):
                hint = f"Confirm it, or choose a new name, with {option}. --same-parties confirms all"
                raise item.error(
                    f"{name}, a stakeholder of {company}, may be a different person with the same name",
                    hint=hint,
                    code="name_taken",
                )

    async def _party(self, item: Item, name: str, option: str, is_chosen: bool) -> str:
        """Find or add a party. Anybody can register a name, so an existing one needs a local key or confirmation."""
        market = self._market
        if not 0 < len(name.encode()) <= 200:
            raise item.error("a party's name must have 1 to 200 bytes", hint=f"Give another with {option}")
        if (account := market.find_party(name)) is None:
            self._add("parties", item, name, "investor", self._package.issuer.text("country_of_formation"), "", "", "")
            return name
        if not market.keys_of(await market.read_policy(account)) and not is_chosen:
            hint = f"Confirm it, or choose a new name, with {option}"
            raise item.error(f"the ledger has a party {name}, whose key is not here", hint=hint, code="name_taken")
        return market.name(account)

    def _money(self, currency: str) -> bytes:
        market, chosen = self._market, [asset_id(each) for each in self._choices.money]
        known = [each for each in market.namesakes(currency) if market.assets[each].kind == AssetKind.MONEY]
        if len(found := [each for each in known if each in chosen] or known) == 1:
            return found[0]
        if found:
            hint = f"Give --money {' or '.join(map(asset_text, found))}"
            raise InvalidInput(
                f"several assets could serve as money for exercise prices in {currency}", hint=hint, code="usage"
            )
        what = "the ledger has no such money yet, so the company must sign each exercise that is paid in"
        self._package.warnings.add(what, currency)
        return currency.encode().ljust(16, b"\0")

    async def enter(self) -> Report:
        market, package, sender = self._market, self._package, self._sender
        company = await market.account("company", self._company)
        if not market.keys_of(company):
            raise InvalidInput(
                f"the key of {self._company} is not here", where=str(market.remote.directory), code="no_key"
            )
        accounts = {identifier: await market.account("name", name) for identifier, name in self._names.items()}
        identities = Identities(company, accounts.__getitem__, self._assets.__getitem__, self._money)
        self._progress("checking", 0, 0)
        plan = await self._translate(package, identities)
        package.raise_errors()
        table = await self._table(company)
        if table is None:
            for asset in self._assets.values():
                if market.assets[asset].issued > market.assets[asset].redeemed:
                    raise InvalidInput(f"{asset_text(asset)} has holders already", code="bad_history")
        done = self._entered(plan, table)
        await sender.load()
        await self._standing.enter(sender)
        self._raise_problems(_AGAIN)
        is_ready = not sender.is_dry_run and not market.absent
        if is_ready:
            for first, entries in _batches(plan.entries, done):
                await self._send(company, ImportHistory(company, first + 1, entries))
                self._progress("entering the history", first + len(entries), len(plan.entries))
            for holdings in _unissued(await self._table(company)):
                await self._send(company, IssueImported(company, holdings))
        return Report(
            self._company,
            is_ready,
            sender.is_dry_run,
            {identifier: asset_text(asset) for identifier, asset in self._assets.items()},
            self._names,
            len(plan.entries),
            len(plan.entries) - done if is_ready or sender.is_dry_run else 0,
            package.warnings.lines(),
            package.omitted.lines(),
            sender.drafts,
        )

    async def _table(self, company: bytes) -> CapTable | None:
        """Return the company's cap table, or None. It reads as the company, which always sees all stakes."""
        market = self._market
        if company in market.absent:
            return None
        try:
            if market.reads_all:
                return (await fetch_cap_table(market.client, company)).statement
            async with RemoteNetwork(market.remote.directory).connect(self._company, self._choices.node) as client:
                return (await fetch_cap_table(client, company)).statement
        except RequestFailed as error:
            if error.code != "unknown_company":
                raise
            return None

    def _entered(self, plan: Plan, table: CapTable | None) -> int:
        """Return how many of the plan's entries need not be sent, after checking them against the ledger's digest.

        If the company's import is complete (it is live), no entry is sent. Any remaining entries only expire options,
        which the ledger then does itself.
        """
        if table is None:
            return 0
        digest = reduce(extend_history_hash, plan.entries[: table.imported], b"")
        if digest != table.digest or (table.is_live and table.imported < plan.stated):
            hint = "A cap table is imported once. Give --company NAME to import this one as another company"
            what = f"{self._company} already has a different history on the ledger"
            raise InvalidInput(what, hint=hint, code="bad_history")
        return len(plan.entries) if table.is_live else table.imported

    async def _send(self, company: bytes, operation: Operation) -> None:
        def check(job: Job, outcome: Outcome) -> None:
            if not outcome.ok:
                raise P2PLedgerError("the import has stopped", why=refusal(outcome), hint=_AGAIN, code="refused")

        await self._sender.enter([[Job(Row(0, 0, 0, State.NEW, 0, None), b"", (operation,), (company,))]], check)


def _batches(entries: Sequence[PastEntry], first: int) -> Iterator[tuple[int, tuple[PastEntry, ...]]]:
    while first < len(entries):
        batch, size = list[PastEntry](), 0
        for entry in entries[first : first + MAX_IMPORTED]:
            if (size := size + len(entry.event)) <= MAX_ENTRY_BYTES:
                batch.append(entry)
        yield first, tuple(batch)
        first += len(batch)


def _unissued(table: CapTable | None) -> Iterator[tuple[ImportedHolding, ...]]:
    assert table is not None, "its history has been entered"
    stakes = [each for each in table.stakes if each.unissued != "0"]
    if not stakes and not table.is_live:
        yield ()
    plain = []
    for stake in stakes:
        if len(stake.certificates) > MAX_CERTIFICATES:
            yield (ImportedHolding(stake.asset, stake.account),)
        else:
            plain.append(ImportedHolding(stake.asset, stake.account))
    yield from (tuple(plain[at : at + MAX_IMPORTED]) for at in range(0, len(plain), MAX_IMPORTED))

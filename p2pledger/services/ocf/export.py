"""Translates a company's journal into an OCF package.

OCF 1.2 has no consolidation, so certificates that end together each get a transaction that names the same successors.
It also leaves open how options follow a split: a grant is written as it was made, and an import splits it again. Data
without an OCF field, such as the day on which a holder left, become a ``Remark`` in the comments of the issuance.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fractions import Fraction
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, assert_never

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import fetch_rows
from p2pledger.client.api.reading.cap_table import fetch_journal
from p2pledger.engine.ledger.tables import Party
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.features.cap_table import records
from p2pledger.market.features.cap_table.classes import pools_of
from p2pledger.market.features.cap_table.grants import open_grant
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market import cap_table as operations
from p2pledger.primitives.market import cap_table_events as events
from p2pledger.primitives.market.cap_table import GrantKind, LeavingReason, RecordEnding, RecordKind
from p2pledger.primitives.market.cap_table_events import Occasion
from p2pledger.primitives.market.vesting import LAST_DAY, Trigger
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.cap_table import CapTable, JournalLine
from p2pledger.primitives.responses.directory import DirectoryLine
from p2pledger.primitives.text.amounts import exact_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.prices import price_text
from p2pledger.services.ocf.options import REASONS
from p2pledger.services.ocf.package import files_of, write_files
from p2pledger.services.ocf.records import CONVERTIBLES, ENDINGS
from p2pledger.services.ocf.replay import Replay
from p2pledger.services.ocf.stock import OCCASIONS, QUANTITY_FIELDS
from p2pledger.services.ocf.terms import NO_CURRENCY, Remark, monetary, remaining, written_condition
from p2pledger.services.ocf.triggers import UNSTATED, written_details

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Exported:
    """The result of an export: the file names, and the number of journal entries that they cover."""

    files: tuple[str, ...]
    entries: int


async def export_package(client: Client, company: bytes, path: str | Path) -> Exported:
    """Write a company's whole history as a new folder or zip. The reader must be entitled to its journal."""
    lines = await fetch_journal(client, company)
    table = (await client.view(CapTable, "cap_table", company, b"")).statement
    parties = await _fetch_parties(client, [table.company, *_replay_journal(table, lines, {}).stakeholders])
    write_files(files := package_of(table, lines, parties), Path(path))
    return Exported(tuple(files), len(lines))


async def _fetch_parties(client: Client, accounts: Sequence[bytes]) -> dict[bytes, DirectoryLine]:
    """Return the directory's lines for these accounts and their owners."""
    found = {}
    with suppress(RequestFailed):  # Only readers with full access see owners.
        for key, row in (await fetch_rows(client, int(Owner.table), accounts)).items():
            found[key] = DirectoryLine(key, "", (), "", "", Owner.decode(row).owner)
    wanted = [*{*accounts, *(line.owner for line in found.values())}]
    for key, row in (await fetch_rows(client, int(Party.table), wanted)).items():
        party = Party.decode(row)
        found[key] = DirectoryLine(key, party.name, party.roles, party.lei, party.country, key)
    return found


def package_of(
    table: CapTable, lines: Sequence[JournalLine], parties: Mapping[bytes, DirectoryLine]
) -> dict[str, bytes]:
    """Return the files of a package. ``parties`` gives the names of accounts."""
    export = _replay_journal(table, lines, parties)
    today = day_text(max(table.day, lines[-1].day))
    return files_of(export.issuer, export.items(), today, f"{today}T00:00:00Z")


def _replay_journal(table: CapTable, lines: Sequence[JournalLine], parties: Mapping[bytes, DirectoryLine]) -> _Export:
    if table.is_live and not table.is_complete and not any(each.unissued != "0" for each in table.classes):
        hint = "Try again in a moment"
        raise InvalidInput("not all holders have their certificates yet", hint=hint, code="incomplete")
    export = _Export(table, parties, lines[0].day)
    for line in lines:
        export.add(line)
    return export


class _Export:
    def __init__(self, table: CapTable, parties: Mapping[bytes, DirectoryLine], first_day: int) -> None:
        self._parties, self._decimals = parties, {each.asset: each.decimals for each in table.classes}
        self._replay = Replay(table.company, self._decimals)
        self._targets = {each.asset: each.converts_to for each in table.classes}
        party = parties.get(table.company)
        self.issuer: Json = {
            "id": table.company.hex(),
            "object_type": "ISSUER",
            "legal_name": table.name or table.company.hex(),
            "formation_date": day_text(first_day),
            "country_of_formation": (party and party.country) or "ZZ",
        }
        self.stakeholders: dict[bytes, Json] = {}
        self._classes: dict[bytes, Json] = {}
        self._plans: dict[str, Json] = {}
        self._terms: dict[object, Json] = {}
        self._transactions: list[Json] = []
        self._certificates: dict[str, events.NewCertificate] = {}
        self._issuances: dict[str, Json] = {}
        self._grants: dict[str, Json] = {}
        self._records: dict[str, Json] = {}
        """The issuances of certificates, grants and open records, by label."""
        self._vesting_under = defaultdict[str, list[str]](list)
        """For each certificate, the records whose unvested shares it holds."""
        self._splits: dict[bytes, Json] = {}
        self._exercise: Json = {}
        self._numbers = count(1)

    def items(self) -> dict[str, list[Json]]:
        kinds = ("stakeholders", "stock_classes", "stock_plans", "vesting_terms")
        objects: tuple[Mapping[Any, Json], ...] = self.stakeholders, self._classes, self._plans, self._terms
        return {
            **{kind: [*each.values()] for kind, each in zip(kinds, objects, strict=True)},
            "transactions": self._transactions,
        }

    def _text(self, asset: bytes, units: int) -> str:
        text = exact_text(Fraction(units, 10 ** self._decimals.get(asset, 0)))
        if len(text.partition(".")[2]) > 10:
            raise InvalidInput(f"OCF allows only ten decimals, too few for {text} {asset_text(asset)}", code="bad_ocf")
        return text

    def _add(self, kind: str, day: int = 0, /, **fields: Any) -> Json:
        identity = {"id": f"tx-{next(self._numbers)}", "object_type": kind}
        self._transactions.append({**identity, "date": day_text(day or self._replay.day), **fields})
        return self._transactions[-1]

    def _stakeholder(self, account: bytes) -> str:
        if account not in self.stakeholders:
            party = self._parties.get(account)
            party = party and self._parties.get(party.owner)
            name = party.name if party else "account"
            if party is None or party.account != account:
                name += f" {account.hex()[:16]}"
            is_institution = party is not None and bool(party.lei or set(party.roles) - {"investor"})
            self.stakeholders[account] = {
                "id": account.hex(),
                "object_type": "STAKEHOLDER",
                "name": {"legal_name": name},
                "stakeholder_type": "INSTITUTION" if is_institution else "INDIVIDUAL",
            }
        return account.hex()

    def add(self, line: JournalLine) -> None:
        self._replay.day = line.day
        match event := events.decode_event(line.event):
            case events.Company():
                self.issuer.update(
                    legal_name=event.name, formation_date=event.formed, country_of_formation=event.country
                )
                if event.has_uncounted_rights:
                    self.issuer.setdefault("comments", [Remark.UNCOUNTED + day_text(line.day)])
            case events.Certificates():
                self._change(event)
            case events.Split():
                ratio = {"numerator": str(event.numerator), "denominator": str(event.denominator)}
                split = self._add("TX_STOCK_CLASS_SPLIT", stock_class_id=asset_text(event.asset), split_ratio=ratio)
                self._splits[event.asset] = split
            case events.GrantSplit():
                pass
            case operations.SetShareClass():
                self._share_class(event)
            case operations.SetOptionPool():
                self._pool(event)
            case operations.GrantOptions():
                self._grant(event, f"grant-{line.number}")
            case operations.RecordVesting() | operations.ExerciseOptions() | operations.CancelOptions():
                self._of_grant(event)
            case operations.RecordLeaver():
                self._leave(event)
            case operations.AddRecord():
                self._add_record(event, f"record-{line.number}")
            case operations.VestRecord():
                self._vest_record(event)
            case operations.EndRecord():
                self._end_record(event)
            case _:
                assert_never(event)
        self._replay.apply(event)
        if isinstance(event, events.Split):
            for pool in pools_of(self._replay.books, self._replay.company):
                if pool.terms.asset == event.asset:
                    self._pool(pool.terms)

    def _issue(self, certificate: events.NewCertificate, note: str = "") -> str:
        self._certificates[certificate.label] = certificate
        self._issuances[certificate.label] = self._add(
            "TX_STOCK_ISSUANCE",
            security_id=f"stock-{certificate.label}",
            custom_id=certificate.label,
            stakeholder_id=self._stakeholder(certificate.holder),
            stock_class_id=asset_text(certificate.asset),
            quantity=self._text(certificate.asset, certificate.quantity),
            share_price=monetary(certificate.price),
            security_law_exemptions=[],
            stock_legend_ids=[],
            **({"consideration_text": note} if note else {}),
        )
        return f"stock-{certificate.label}"

    def _change(self, event: events.Certificates) -> None:
        occasion = Occasion.REISSUE if event.occasion is Occasion.SPLIT else event.occasion
        results = [f"stock-{each.label}" for each in event.issued if not each.balance_of]
        balances = {each.balance_of: each for each in event.issued}
        for label in event.ended:
            source, balance = self._certificates.pop(label), balances.get(label)
            kind = next(kind for kind, each in OCCASIONS.items() if each is occasion)
            fields = self._add(kind, security_id=f"stock-{label}")
            if name := QUANTITY_FIELDS.get(occasion):
                fields[name] = self._text(source.asset, source.quantity - (balance.quantity if balance else 0))
            if occasion in (Occasion.TRANSFER, Occasion.REISSUE, Occasion.CONVERSION):
                fields["resulting_security_ids"] = results
            if balance:
                fields["balance_security_id"] = f"stock-{balance.label}"
            if occasion is Occasion.REPURCHASE:
                fields["price"] = monetary(event.price)
            if occasion in (Occasion.REISSUE, Occasion.CANCELLATION, Occasion.RETRACTION):
                fields["reason_text"] = event.note
            elif event.note and occasion is not Occasion.CONVERSION:
                fields["consideration_text"] = event.note
            if event.occasion is Occasion.SPLIT and source.asset in self._splits:
                fields["split_transaction_id"] = self._splits[source.asset]["id"]
        for each in event.issued:
            self._issue(each, event.note if occasion is Occasion.ISSUE else "")
        self._pass_vesting(event)
        if occasion is Occasion.EXERCISE and self._exercise:
            self._exercise["resulting_security_ids"], self._exercise = results, {}

    def _share_class(self, terms: operations.SetShareClass) -> None:
        """Write a share class. OCF amends only authorised shares and conversion ratio; other terms are overwritten."""
        asset, identifier = terms.asset, asset_text(terms.asset)
        ratio = {"numerator": str(terms.numerator), "denominator": str(terms.denominator)}
        mechanism = {
            "type": "RATIO_CONVERSION",
            "conversion_price": monetary(""),
            "ratio": ratio,
            "rounding_type": "FLOOR",
        }
        if (item := self._classes.get(asset)) is None:
            before, item = terms, self._classes.setdefault(asset, {"id": identifier, "object_type": "STOCK_CLASS"})
            item["initial_shares_authorized"] = self._text(asset, terms.authorised) if terms.authorised else "UNLIMITED"
            item["board_approval_date"] = day_text(self._replay.day)
            item["comments"] = [f"{Remark.DECIMALS}{min(10, self._decimals[asset])}"]
        else:
            before = self._replay.journal.share_class(asset).terms
        item.update(name=terms.name, default_id_prefix=f"{terms.prefix}-", seniority=terms.seniority)
        item.update(class_type="PREFERRED" if terms.preferred else "COMMON", votes_per_share=terms.votes_per_share)
        if terms.authorised != before.authorised:
            shares = self._text(asset, terms.authorised) if terms.authorised else str(U64_MAX)
            self._add(
                "TX_STOCK_CLASS_AUTHORIZED_SHARES_ADJUSTMENT", stock_class_id=identifier, new_shares_authorized=shares
            )
        if not terms.converts_to or terms.converts_to != self._targets[asset]:
            return
        if "conversion_rights" not in item:
            right = {
                "type": "STOCK_CLASS_CONVERSION_RIGHT",
                "converts_to_stock_class_id": asset_text(terms.converts_to),
            }
            item["conversion_rights"] = [{**right, "conversion_mechanism": mechanism}]
        elif terms != before:
            kind = "TX_STOCK_CLASS_CONVERSION_RATIO_ADJUSTMENT"
            self._add(kind, stock_class_id=identifier, new_ratio_conversion_mechanism=mechanism)

    def _pool(self, terms: operations.SetOptionPool) -> None:
        reserved, today = self._text(terms.asset, terms.reserved), day_text(self._replay.day)
        if is_new := terms.name not in self._plans:
            self._plans[terms.name] = {
                "id": f"plan-{len(self._plans) + 1}",
                "object_type": "STOCK_PLAN",
                "plan_name": terms.name,
                "board_approval_date": today,
                "initial_shares_reserved": reserved,
                "default_cancellation_behavior": "RETURN_TO_POOL",
                "stock_class_ids": [asset_text(terms.asset)],
            }
        # A plan has no place among the transactions of its day, so it could seem older than a split.
        if not is_new or self._splits.get(terms.asset, {}).get("date") == today:
            self._add(
                "TX_STOCK_PLAN_POOL_ADJUSTMENT", stock_plan_id=self._plans[terms.name]["id"], shares_reserved=reserved
            )

    def _grant(self, terms: operations.GrantOptions, security: str) -> None:
        windows = {each.reason: each for each in terms.windows}
        fields = self._grants[terms.grant] = self._add(
            "TX_EQUITY_COMPENSATION_ISSUANCE",
            security_id=security,
            custom_id=terms.grant,
            stakeholder_id=self._stakeholder(terms.holder),
            stock_class_id=asset_text(terms.asset),
            compensation_type=terms.kind.name,
            quantity=self._text(terms.asset, terms.quantity),
            expiration_date=day_text(terms.expiry_day) if terms.expiry_day else None,
            security_law_exemptions=[],
            termination_exercise_windows=[
                {"reason": name, "period": window.period, "period_type": window.unit.name}
                for name, reason in REASONS.items()
                if (window := windows.get(reason) or windows.get(LeavingReason.ANY))
            ],
        )
        if terms.kind is not GrantKind.RSU:
            fields["exercise_price"] = monetary(f"{price_text(terms.price)} {terms.money[:3].decode() or NO_CURRENCY}")
        if terms.pool:
            fields["stock_plan_id"] = self._plans[terms.pool]["id"]
        self._schedule(fields, terms, f"grant {terms.grant}")

    def _schedule(self, fields: Json, terms: operations.GrantOptions | operations.AddRecord, title: str) -> None:
        """Add the vesting terms and the vesting start of an issuance."""
        security, text = fields["security_id"], partial(self._text, terms.asset)
        if terms.conditions:
            name = f"vesting-{len(self._terms) + 1}"
            item = {"id": name, "object_type": "VESTING_TERMS", "name": name, "allocation_type": terms.allocation.name}
            conditions = [written_condition(each, text) for each in terms.conditions]
            item = {**item, "description": f"First used by {title}"}
            key = terms.conditions, terms.allocation, self._decimals.get(terms.asset, 0)
            fields["vesting_terms_id"] = self._terms.setdefault(key, {**item, "vesting_conditions": conditions})["id"]
        if terms.start_day:
            start = next(each.name for each in terms.conditions if each.trigger is Trigger.START)
            self._add("TX_VESTING_START", terms.start_day, security_id=security, vesting_condition_id=start)

    def _of_grant(
        self, event: operations.RecordVesting | operations.ExerciseOptions | operations.CancelOptions
    ) -> None:
        terms = open_grant(self._replay.books, event.asset, event.grant).terms
        security, is_cancellation = (
            self._grants[event.grant]["security_id"],
            isinstance(event, operations.CancelOptions),
        )
        if terms.expiry_day and self._replay.day > terms.expiry_day + is_cancellation:
            self._remark(self._grants[event.grant], Remark.EXTENDED)
        add, text = partial(self._add, security_id=security), partial(self._text, event.asset)
        if isinstance(event, operations.CancelOptions):
            add("TX_EQUITY_COMPENSATION_CANCELLATION", quantity=text(event.quantity), reason_text=event.reason)
        elif isinstance(event, operations.ExerciseOptions):
            kind = "TX_EQUITY_COMPENSATION_" + ("RELEASE" if terms.kind is GrantKind.RSU else "EXERCISE")
            self._exercise = add(kind, quantity=text(event.quantity), resulting_security_ids=[])
            if terms.kind is GrantKind.RSU:
                self._exercise.update(settlement_date=self._exercise["date"], release_price=monetary(""))
        else:
            self._vest(security, terms, event)

    def _vest(
        self,
        security: str,
        terms: operations.GrantOptions | operations.AddRecord,
        event: operations.RecordVesting | operations.VestRecord,
    ) -> None:
        add = partial(self._add, security_id=security)
        if event.accelerated:
            add("TX_VESTING_ACCELERATION", quantity=self._text(terms.asset, event.accelerated), reason_text="")
        else:
            is_start = any(each.name == event.condition and each.trigger is Trigger.START for each in terms.conditions)
            kind = "TX_VESTING_START" if is_start else "TX_VESTING_EVENT"
            fields = add(kind, event.day, vesting_condition_id=event.condition)
            if is_start or event.day != self._replay.day:
                self._remark(fields, Remark.RECORDED)

    def _remark(self, fields: Json, remark: Remark, more: str = "") -> None:
        text = remark + day_text(self._replay.day) + more if remark.endswith(": ") else str(remark)
        if text not in fields.setdefault("comments", []) or remark is Remark.EXPIRY:
            fields["comments"].append(text)

    def _leave(self, event: operations.RecordLeaver) -> None:
        """Write a leaver's last exercise day as the grant's expiry, so that every reader of the package applies it."""
        fields = self._grants[event.grant]
        self._remark(fields, Remark.EXPIRY, f" {fields['expiration_date'] or day_text(LAST_DAY)}")
        fields["expiration_date"] = day_text(event.last_day) if event.last_day else None

    def _row(self, label: str) -> records.RecordRow:
        row = records.record_of(self._replay.books, self._replay.company, label)
        assert row is not None, "the journal names only open records"
        return row

    def _add_record(self, terms: operations.AddRecord, security: str) -> None:
        add = partial(self._add, security_id=security, custom_id=terms.label, security_law_exemptions=[])
        holder = self._stakeholder(terms.holder)
        if terms.kind is RecordKind.STOCK_VESTING:
            fields = self._restricted(terms.label)
        elif terms.kind is RecordKind.WARRANT:
            fields = add("TX_WARRANT_ISSUANCE", stakeholder_id=holder, purchase_price=monetary(terms.paid))
            fields |= written_details(terms)
            fields |= {"quantity": self._text(terms.asset, terms.quantity)} if terms.quantity else {}
            fields |= {"exercise_price": monetary(terms.exercise_price)} if terms.exercise_price else {}
            fields |= {"warrant_expiration_date": day_text(terms.expiry_day)} if terms.expiry_day else {}
        else:
            fields = add("TX_CONVERTIBLE_ISSUANCE", stakeholder_id=holder, investment_amount=monetary(terms.paid))
            fields["convertible_type"] = next(name for name, kind in CONVERTIBLES.items() if kind is terms.kind)
            fields |= written_details(terms)
        self._records[terms.label] = fields
        self._schedule(fields, terms, terms.label)

    def _restricted(self, label: str) -> Json:
        """Prepare a certificate's issuance for new vesting terms, and return it.

        Earlier terms are removed, since an issuance can state only one set.
        """
        fields = self._issuances[label]
        fields.pop("vestings", None)
        if fields.pop("comments", None):
            self._transactions = [
                each
                for each in self._transactions
                if not each["object_type"].startswith("TX_VESTING") or each["security_id"] != fields["security_id"]
            ]
        if fields["date"] != day_text(self._replay.day):
            self._remark(fields, Remark.RECORDED)
        if label not in self._vesting_under[label]:
            self._vesting_under[label].append(label)
        return fields

    def _pass_vesting(self, event: events.Certificates) -> None:
        """Pass the vesting of ended certificates to the holder's next one, which lists the remaining instalments."""
        books, today, heirs = self._replay.books, self._replay.day, dict[str, events.NewCertificate]()
        for label in [
            each for ended in event.ended for each in self._vesting_under.pop(ended, ()) if each in self._records
        ]:
            self._remark(self._records[label], Remark.OUTLIVES)
            terms = self._row(label).terms
            for heir in [each for each in event.issued if (each.holder, each.asset) == (terms.holder, terms.asset)][
                -1:
            ]:
                self._vesting_under[heir.label].append(label)
                heirs[heir.label] = heir
        for heir in heirs.values():
            rows = [(row, records.as_grant(books, row)) for row in map(self._row, self._vesting_under[heir.label])]
            left = min(heir.quantity, sum(grant.quantity - records.vested(books, row, today) for row, grant in rows))
            later = [
                each for row, grant in rows if not row.stop_day for each in remaining(grant, today) if each.day > today
            ]
            vestings = [(today, heir.quantity - left)]
            for day, units in sorted(later, reverse=True):
                if units := min(units, left):
                    vestings.append((day, units))
                    left -= units
            fields = self._issuances[heir.label]
            fields["vestings"] = [
                {"date": day_text(day), "amount": self._text(heir.asset, units)} for day, units in sorted(vestings)
            ]
            self._remark(fields, Remark.INHERITED)

    def _vest_record(self, event: operations.VestRecord) -> None:
        if event.stop:
            self._remark(self._records[event.label], Remark.STOPPED)
        else:
            self._vest(self._records[event.label]["security_id"], self._row(event.label).terms, event)

    def _end_record(self, event: operations.EndRecord) -> None:
        books, row, issuance = self._replay.books, self._row(event.label), self._records.pop(event.label)
        if row.terms.kind is RecordKind.STOCK_VESTING:
            return self._remark(issuance, Remark.RELEASED)
        prefix, ending = issuance["object_type"].removesuffix("ISSUANCE"), event.ending
        kind = next(kind for kind, each in ENDINGS.items() if each is ending and kind.startswith(prefix))
        fields, is_warrant = self._add(kind, security_id=issuance["security_id"]), row.terms.kind is RecordKind.WARRANT
        size, currency = records.size_of(books, row)
        for label in filter(None, (*event.successors * (ending is RecordEnding.TRANSFER), event.balance)):
            self._remark(self._records[label], Remark.EARLIER)
        if event.balance:
            fields["balance_security_id"] = self._records[event.balance]["security_id"]
            size -= records.size_of(books, self._row(event.balance))[0]
        if ending is RecordEnding.CONVERSION:
            triggers = issuance["exercise_triggers" if is_warrant else "conversion_triggers"]
            only = triggers[0].get("trigger_id") if len(triggers) == 1 else None
            fields["trigger_id"] = event.trigger or only or UNSTATED
            fields["resulting_security_ids"] = [f"stock-{each}" for each in event.successors]
        elif ending is not RecordEnding.RETRACTION:
            part = exact_text(size)
            fields |= {"quantity": part} if is_warrant else {"amount": monetary(currency and f"{part} {currency}")}
        if ending is RecordEnding.TRANSFER:
            fields["resulting_security_ids"] = [self._records[each]["security_id"] for each in event.successors]
        elif not (is_warrant and ending is RecordEnding.CONVERSION):
            fields["reason_text"] = event.reason
        return None

"""Cap tables in the walks: what is drawn, and the ways by which it moves units."""

from dataclasses import replace

from p2pledger.market.conditions.certificates import CompanyRow, HolderRow, class_of
from p2pledger.market.conditions.options import GrantRow, grant_id, grant_of
from p2pledger.market.features.cap_table.classes import pools_of
from p2pledger.market.features.cap_table.records import RecordRow
from p2pledger.primitives.chain.transactions import Define
from p2pledger.primitives.market import cap_table as operations
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.cap_table_events import Certificates, NewCertificate, Occasion, encode_event
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.market_world import BOND_ACROSS, CASH, OTHER_CASH, SHARE, account

IMPORTED = asset_id("US0231351067@CSDC")
ISSUER, IMPORTER = account("issuer"), account("dealer")


def draw(room, kind):
    """An operation of this kind, or first the class or grant to act on."""
    grants = [row for _, row in room.books.rows(GrantRow)]
    grants = [row for row in grants if row.outstanding or room.one_in(6)]
    if kind in (operations.ImportHistory, operations.IssueImported):
        drawn = _imported(room, kind)
    elif kind is operations.SetShareClass or (class_of(room.books, SHARE) is None and not room.one_in(8)):
        asset = room.pick((SHARE, SHARE, SHARE, BOND_ACROSS))
        converts_to = SHARE if asset != SHARE or room.one_in(10) else b""
        authorised = room.pick((0, 0, 0, 25_000, 10**7))
        drawn = [operations.SetShareClass(asset, "A class", "S", authorised, converts_to=converts_to)]
    elif kind in (operations.AddRecord, operations.VestRecord, operations.EndRecord):
        drawn = [_of_record(room, kind)]
    elif kind is operations.SetOptionPool:
        drawn = [kind(SHARE, room.pick(("one", "two")), room.pick((10, 1_000, 50_000)))]
    elif kind is operations.GrantOptions or not grants:
        drawn = [_grant(room)]
    else:
        row = room.pick(grants)
        named, quantity = (row.terms.asset, row.terms.grant), room.amount(row.outstanding)
        if kind is operations.ExerciseOptions:
            drawn = [kind(*named, quantity, money=OTHER_CASH if room.one_in(8) else b"")]
        elif kind is operations.RecordLeaver:
            reason = room.pick(tuple(operations.LeavingReason))
            drawn = [kind(*named, reason, room.pick((0, 0, room.today + 1)), room.one_in(3))]
        elif kind is operations.CancelOptions:
            drawn = [kind(*named, room.pick((0, quantity)), room.one_in(3))]
        else:
            drawn = [kind(*named, accelerated=quantity)]
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def _grant(room):
    pool = room.pick(["", *(each.terms.name for each in pools_of(room.books, ISSUER))])
    quantity, price = room.pick((7, 480, 9_000)), room.pick((0, 10**4, 25 * 10**6, 10**10))
    made = operations.GrantOptions(SHARE, f"EC-{room.salt()[-4:].hex()}", room.person(), quantity, price, CASH, pool)
    made = replace(made, expiry_day=room.pick((0, room.today, room.today + 3, room.today + 90)))
    if room.stage.rules_version >= 6 and not room.one_in(3):
        window = operations.ExerciseWindow(operations.LeavingReason.ANY, room.pick((0, 2)), operations.PeriodUnit.DAYS)
        made = replace(made, windows=(window,))
    if room.one_in(3):
        return made
    return replace(made, start_day=room.today - room.pick((0, 28, 58, 200)), months=8, cliff_months=room.pick((0, 2)))


def _of_record(room, kind):
    labels = [row.terms.label for _, row in room.books.rows(RecordRow)]
    if kind is operations.AddRecord and room.one_in(5):
        return kind(ISSUER, f"S-{room.salt()[-4:].hex()}", operations.RecordKind.SAFE, room.person(), paid="5000 USD")
    if kind is operations.AddRecord or not labels:
        terms = f"W-{room.salt()[-4:].hex()}", operations.RecordKind.WARRANT, room.person(), SHARE, 480
        start_day = room.today - room.pick((0, 58, 200))
        return operations.AddRecord(
            ISSUER, *terms, expiry_day=room.pick((0, room.today + 2)), start_day=start_day, months=8
        )
    if kind is operations.VestRecord:
        return kind(ISSUER, room.pick(labels), asset=SHARE, accelerated=room.amount(480))
    return kind(ISSUER, room.pick(labels))


def _imported(room, kind):
    company = room.books.row(CompanyRow, CompanyRow.key(IMPORTER))
    if company is None and room.books.asset(IMPORTED) is None:
        return [Define(IMPORTED, int(AssetKind.SECURITY), 0, IMPORTER, "Imported shares")]
    holders = list(room.books.rows(HolderRow, HolderRow.prefix(IMPORTED)))
    if kind is operations.IssueImported and holders:
        return [kind(IMPORTER, (operations.ImportedHolding(IMPORTED, room.pick(holders)[0][17:49]),))]
    first, events = company.entries + 1 if company else 1, [operations.SetShareClass(IMPORTED, "Imported", "I")]
    new = NewCertificate(f"I-{first}", IMPORTED, room.person(), 100)
    events.append(Certificates(Occasion.ISSUE, (), (new,)))
    successor = replace(new, label=f"J-{first}", holder=room.person(), quantity=room.pick((100, 100, 100, 99)))
    events.append(Certificates(Occasion.TRANSFER, (new.label,), (successor,)))
    entries = tuple(operations.PastEntry(18_000, encode_event(each)) for each in events)
    return [operations.ImportHistory(IMPORTER, first, entries)]


def add_ways(ways, before, after, acts):
    """An exercise pays at most the price of its options to the company, and brings the holder their shares."""
    for act in acts:
        if isinstance(act, operations.ExerciseOptions):
            row = grant_of(after, grant_id(class_of(after, act.asset).company, act.grant))
            ways.gains.add((act.asset, row.terms.holder))
            if cost := -(-act.quantity * row.price // 10**6):
                money = act.money or row.terms.money
                ways.leave(money, row.terms.holder, Bucket.FREE, cost)
                ways.gains.add((money, row.company))
        elif isinstance(act, operations.IssueImported):
            ways.gains |= {(each.asset, each.holder) for each in act.holdings}

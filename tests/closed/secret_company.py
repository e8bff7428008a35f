"""A company and a program for the secret market. Their totals are public, so they are equal in both variants.

Carol holds common shares, has options, subscribes, votes and tenders, like the hidden account and its partner. She
holds no preferred share, whose holders may know its founders and sales.
"""

from dataclasses import replace

from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.ballots import CallVote, CastBallot
from p2pledger.primitives.market.cap_table import AddRecord, GrantOptions, RecordKind, SetShareClass
from p2pledger.primitives.market.confidential import EnterPool
from p2pledger.primitives.market.offerings import RevealSecret, Subscribe
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.market.reorganisations import Elect, ReorganisationKind
from p2pledger.primitives.market.restrictions import AcceptSale, ExerciseFirstRefusal, OfferSale, RestrictTransfers
from p2pledger.primitives.names import AssetKind, asset_id
from tests.market.features.confidential import notes
from tests.market.features.corporate_actions.reorganising import outturn, price, terms_of
from tests.market.features.offerings import raising
from tests.market.features.programs import assembly
from tests.market.features.programs.sample_programs import PURSE, allow
from tests.market.market_world import CASH, DAY_MS, account

ISSUER, CAROL = account("issuer"), account("carol")
COMMON, PREFERRED = asset_id("US5949181045@CSDC"), asset_id("US0231351067@CSDC")
LABELS = ["CS-1", "CS-2", "CS-3", "PS-1", "EC-1", "EC-3"]
SALT = bytes(16)


def plant_company(days, hidden, owner, partner, units):
    """Play the company's business over the next midnight, and return its records by kind."""
    world, signers, other = days.world, f"csdc icbc issuer auditor hidden {partner}", account(partner)
    parts = {hidden: units, other: 2_000 - units, CAROL: 10}

    def do(*operations, at_ms=0):
        signed = (([each], signers + " carol" * (CAROL in encode(each.values()))) for each in operations)
        days.block(at_ms or world.now_ms + 1, *signed)

    def run_tasks(at_ms):
        for block in range(8):
            do(at_ms=at_ms + block)

    do(
        *(Define(each, int(AssetKind.SECURITY), 0, ISSUER, "Shares") for each in (COMMON, PREFERRED)),
        SetShareClass(COMMON, "Common", "CS"),
        SetShareClass(PREFERRED, "Preferred", "PS", preferred=True),
    )
    do(
        *(Issue(COMMON, each, part) for each, part in {**parts, ISSUER: 3_000}.items()),
        *(Issue(PREFERRED, each, 2 * parts[each]) for each in (hidden, other)),
        *(Issue(CASH, each, 10**6) for each in (other, ISSUER)),
        *(GrantOptions(COMMON, f"EC-{number}", *each, price(1), CASH) for number, each in enumerate(parts.items(), 1)),
        *(
            AddRecord(ISSUER, f"S-{at}", RecordKind.SAFE, each, paid=f"{parts[each]} USD")
            for at, each in enumerate(parts)
        ),
    )
    today, closes_ms, expires_ms = world.now_ms // DAY_MS, world.now_ms + 60_000, world.now_ms + 9 * DAY_MS
    lottery = raising.offering(world, 2, security=COMMON, closes_ms=closes_ms, **raising.LOTTERY)
    deadlines = {"withdraw_until_ms": closes_ms - 1_000, "closes_ms": closes_ms}
    campaign = raising.campaign(world, security=COMMON, quantity=2_500, **deadlines)
    sale = OfferSale(hidden, SALT, other, PREFERRED, units, price(3), expires_ms)
    offered = OfferSale(other, SALT, hidden, PREFERRED, units, price(4), expires_ms)
    vote = CallVote(ISSUER, SALT, "Merge?", (COMMON,), today, expires_ms)
    tender = replace(terms_of(ReorganisationKind.TENDER, outturn(CASH, 2), asset=COMMON), record_day=today + 9)
    do(
        lottery,
        campaign,
        *(Subscribe(each, lottery.id, 1) for each in parts),
        *(Subscribe(each, campaign.id, part) for each, part in parts.items()),
        RestrictTransfers(ISSUER, PREFERRED, CASH, (account(owner),), company_refusal=True),
        sale,
        AcceptSale(other, sale.id),
        ExerciseFirstRefusal(ISSUER, sale.id, PREFERRED, 100),
        offered,
        vote,
    )
    run_tasks(closes_ms)
    do(*map(RevealSecret, (ISSUER, raising.WITNESS), [lottery.id] * 2, raising.SECRETS, strict=False))
    run_tasks((today + 1) * DAY_MS)
    do(
        tender,
        *(Elect(each, tender.id, COMMON, part) for each, part in parts.items()),
        CastBallot(hidden, vote.id, COMMON, ("for" if owner == "alice" else "against",)),
        CastBallot(CAROL, vote.id, COMMON, ("for",)),
    )
    return {"offering": [lottery], "campaign": [campaign], "sale": [sale, offered], "vote": [vote], "action": [tender]}


def plant_program(days, deployer, hidden, units):
    """Deploy a program, into which the hidden account and Carol pay. Return it, and arguments of views."""
    program = DeployProgram(deployer, SALT, "Purse", assembly.creation(PURSE))
    calls = [
        CallProgram(by, program.id, assembly.data_of("deposit", amount), allowances=allow(amount))
        for by, amount in ((hidden, units), (CAROL, 5))
    ]
    days.block(days.world.now_ms + 1, ([program], "csdc deployer"), ([calls[0]], "csdc hidden"))
    days.block(days.world.now_ms + 1, ([calls[1]], "carol"))
    return {"program": [program]}, {
        "file": ["code"],
        "data": [assembly.data_of("count").hex()],
        "operation": [encode(each.values()).hex() for each in (calls[1], CallProgram(deployer, program.id))],
    }


def plant_pool(days, hidden):
    """Open a pool of the cash, which the hidden account enters. Return the identifier of a note."""
    leg = notes.leg(days.world.books, CASH, {}, ("alice", 2), ("carol", 1))
    days.block(days.world.now_ms + 1, ([notes.opening(CASH), EnterPool(hidden, CASH, 3, leg)], "icbc regulator hidden"))
    return notes.note_of(days.world, CASH, 2)[0]

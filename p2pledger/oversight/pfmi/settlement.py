"""Statements on credit, liquidity, settlement, defaults and links: principles 4 to 14, and 20."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.market.features.accounts.conservation import check_conservation
from p2pledger.market.features.links.rules import Link
from p2pledger.market.features.settlement.timing.settings import FailRulesRow
from p2pledger.market.reading.access import NoView
from p2pledger.oversight.pfmi.facts import Evidence, Facts, Statement, counted, fact, listed, risk
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.fails import FailRules
from p2pledger.primitives.responses.netting import NettingMarket
from p2pledger.primitives.responses.rscoin import RscoinScheme
from p2pledger.primitives.responses.views import Breaks, MoneyLine, MoneySupply
from p2pledger.primitives.text.amounts import amount_text

IS_NETTED: Final = "netting_mode != 'gross'"
"""The SQL condition that selects the markets that settle net from the table ``markets``."""


def cite_mode(facts: Facts, market: NettingMarket) -> Evidence:
    counterparty = counterparty_of(facts, market) if market in facts.cleared_markets else "none"
    return facts.cite_market(market, f"mode {market.mode}, central counterparty {counterparty}")


def counterparty_of(facts: Facts, market: NettingMarket) -> str:
    return facts.read.name(market.central_counterparty) or facts.read.called(market.central_counterparty)


def cite_securities(facts: Facts, names: list[str]) -> Evidence:
    return facts.cite("table ASSETS, securities", listed(names), "asset", "list")


def cite_monies(facts: Facts, lines: list[MoneyLine]) -> Evidence:
    value = listed(
        f"{asset_text(line.asset)} (kind {line.kind}, {amount_text(line.circulating, line.decimals)} in circulation)"
        for line in lines
    )
    return facts.cite("view money_supply", value, "money", "supply")


def _cite_no_netting(facts: Facts) -> Evidence:
    return facts.cite_count("markets", IS_NETTED, 0)


def credit_risk(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "Gross settlement grants no credit: an account cannot be overdrawn. Until a trade settles, each party bears "
        "the cost of replacing it.",
        facts.cite_rule("transfer"),
    )
    for market in facts.markets:
        evidence = cite_mode(facts, market)
        if market.mode == "cash":
            yield risk(
                f"In {market.market}, securities are delivered before the net payment, within a cap secured by the "
                "buyer's cover. Net creditors share any loss beyond that cover.",
                evidence,
            )
        elif market in facts.cleared_markets:
            is_capped = facts.read.block.has(Gate.GUARANTEE_WITHIN_CAP)
            yield risk(
                f"{counterparty_of(facts, market)} guarantees members' trades in {market.market} from its own holdings"
                f"{', up to the cap of each member' if is_capped else ''}. The ledger has no default fund, and does "
                "not test whether those holdings cover the largest default.",
                evidence,
            )
        else:
            yield fact(f"In {market.market}, nobody guarantees trades: unfunded ones leave the cycle.", evidence)


def collateral(facts: Facts) -> Iterator[Statement]:
    if not facts.markets:
        yield fact("No market settles net, so the system takes no collateral.", _cite_no_netting(facts))
    for market in facts.markets:
        pairs = zip(market.eligible, market.haircuts, strict=True)
        eligible = listed(f"{asset_text(asset)} at a haircut of {haircut}" for asset, haircut in pairs)
        value = f"money {asset_text(market.money) if any(market.money) else 'none'}, eligible {eligible}"
        evidence = facts.cite_market(market, value)
        if market.eligible:
            yield risk(
                f"Cover in {market.market} is its money, or {eligible}. A stale price counts as zero. The ledger "
                "sets no concentration limit on cover.",
                evidence,
            )
        else:
            yield fact(f"{market.market} accepts no securities as cover.", evidence)


def margin(facts: Facts) -> Iterator[Statement]:
    for market in facts.cleared_markets:
        publishers = listed(facts.read.name(each) or facts.read.called(each) for each in market.publishers)
        yield risk(
            f"{market.market} has no margin model. Members secure a fixed cap with cover; the ledger computes no "
            f"initial margin for future price changes, and pays no variation margin. Price publishers: {publishers}.",
            facts.cite_market(market, f"publishers {publishers}"),
        )


def liquidity_risk(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "The system provides no liquidity. A gross trade settles only from free holdings: in full, or in parts if its "
        "parties allow that.",
        facts.cite_rule("transfer"),
    )
    for market in facts.markets:
        times = listed(f"{minute // 60:02}:{minute % 60:02}" for minute in market.times)
        evidence = facts.cite_market(market, f"mode {market.mode}, cycles at {times}")
        outcome = (
            "Creditors of a short member get its cover unsold, so they may receive securities instead of money."
            if market.mode == "cash"
            else "A short member's instructions are removed, which can leave other members short."
        )
        yield risk(f"{market.market} settles net at {times}, local time. {outcome}", evidence)


def finality(facts: Facts) -> Iterator[Statement]:
    engine = facts.cite_entry("network", "engine")
    if facts.engine in ("pow", "pos"):
        yield risk(
            f"Finality is probabilistic. A block counts as final after {facts.parameter('finality_depth'):,} further "
            "blocks, and can be reverted until then. A chain that forks deeper stops the nodes that see it if it "
            "provably has more work or stake. Otherwise they only warn.",
            engine,
            facts.cite_parameters("finality_depth", "slot_ms"),
        )
    elif facts.engine == "simplex":
        yield fact(
            "A transaction is final once a quorum of validators has finalised its block. A final block is never "
            "reverted while less than a third of their weight is faulty.",
            engine,
        )
    elif facts.engine == "poa" and len(facts.section("validators")) == 1:
        yield fact("A transaction is final once the only authority has signed its block.", engine)
    else:
        yield fact(
            "A block is final once two successive quorums of producers have confirmed it, and can be reverted until "
            "then. A final block is never reverted while less than a third of them are faulty.",
            engine,
        )
    if facts.has("lock_instruction"):
        yield fact(
            "A matched instruction can be cancelled by both parties, or held by either, until it is locked or settled.",
            facts.cite_rule("lock_instruction"),
        )
    for market in facts.markets:
        yield fact(
            f"Net positions in {market.market} settle only when their cycle closes.",
            cite_mode(facts, market),
        )


def money(facts: Facts) -> Iterator[Statement]:
    def having(kind: str) -> list[MoneyLine]:
        return [line for line in facts.monies if line.counts and line.kind == kind]

    def names(lines: list[MoneyLine]) -> str:
        return listed(asset_text(line.asset) for line in lines)

    if base := having("base"):
        yield fact(f"Central bank money: {names(base)}.", cite_monies(facts, base))
    else:
        yield risk(
            "No money on the ledger is authorised as central bank money.", cite_monies(facts, list(facts.monies))
        )
    if lines := having("bank"):
        yield risk(
            f"Commercial bank money, whose holders bear the credit risk of its issuer: {names(lines)}. A central bank "
            "has authorised it. Its issuer creates it up to the deposits that an attestor states, which the ledger "
            "cannot check, and against reserves that other banks pay in.",
            cite_monies(facts, lines),
        )
    if lines := having("other"):
        yield risk(
            f"Money that no central bank has authorised on the ledger: {names(lines)}. Its holders bear the "
            "credit risk of its issuer, and the ledger checks no backing.",
            cite_monies(facts, lines),
        )
    if strict := [each.currency for each in facts.view(MoneySupply, "money_supply").totals if each.only_authorised]:
        yield fact(
            f"Payments in {listed(strict)} must use money that the central bank has authorised.",
            facts.cite("view money_supply", f"authorised money only: {listed(strict)}", "money", "supply"),
        )
    if lines := [line for line in facts.monies if not line.counts]:
        yield risk(f"Money that only mirrors an external account: {names(lines)}.", cite_monies(facts, lines))
    if lines := [line for line in facts.monies if line.is_quarantined]:
        yield risk(f"Money in quarantine: {names(lines)}.", cite_monies(facts, lines))
    for line in base:
        try:
            scheme, name = facts.view(RscoinScheme, "rscoin", line.asset), asset_text(line.asset)
        except NoView:
            continue
        if not scheme.mintettes:  # The scheme has ended.
            continue
        mintettes = counted(len(scheme.mintettes), "mintette")
        yield risk(
            f"Notes of {name} change hands off the ledger, through {mintettes}. Validators check no payment, and "
            "neither a regulatory order nor a market-wide stop reaches the notes.",
            facts.cite("view rscoin", f"period {scheme.period}, {mintettes}", "money", "rscoin", "show", name),
        )


def physical_deliveries(facts: Facts) -> Iterator[Statement]:
    yield fact("The ledger delivers by book entry only.", facts.cite_rule("transfer"))


def depositories(facts: Facts) -> Iterator[Statement]:
    registers = listed(f"{code} (kept by {each['keeper']})" for code, each in facts.section("registers").items())
    yield fact(f"The registers are {registers}.", facts.cite_section("registers"))
    yield fact("Only its issuer can issue a security, and no holding can be negative.", facts.cite_rule("issue"))
    setting = facts.cite_parameters("accredited_issuers")
    if facts.parameter("accredited_issuers"):
        yield fact("Only an accredited issuer can issue a security, once its depository has described it.", setting)
    else:
        yield risk("A security without a description can be issued by an issuer that is not accredited.", setting)
    findings = len(check_conservation(facts.read.version))
    if findings:
        evidence = facts.cite("recount of all holdings", counted(findings, "difference"), "verify", has_at=False)
        yield risk("The holdings do not add up to the units outstanding.", evidence)
    else:
        differs = "outstanding != (select coalesce(sum(total), 0) from register where register.asset = assets.asset)"
        yield fact(
            "The holdings of every asset add up to its units outstanding.", facts.cite_count("assets", differs, 0)
        )


def exchange_of_value(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "The legs of a gross trade settle in one step or not at all: delivery versus payment, model 1. Free deliveries "
        "are possible too, and have no such protection.",
        facts.cite_rule("instruct" if facts.has("instruct") else "transfer"),
    )
    if linked := [each.name for each in facts.foreign_links]:
        yield risk(
            f"A trade with another ledger ({listed(linked)}) settles in one step on each ledger, not on both at once. "
            "One side can settle alone if that ledger lies or gives up final blocks, or if members force its vote.",
            facts.cite("view ledger_links", listed(linked), "link", "list", has_at=False),
        )
    for market in facts.markets:
        if market.mode == "cash":
            yield risk(
                f"In {market.market} (model 2), a delivery stands even if its net payment fails.",
                cite_mode(facts, market),
            )
        else:
            yield fact(
                f"In {market.market} (model 3), net credits are paid only after all net debits are funded.",
                cite_mode(facts, market),
            )


def defaults(facts: Facts) -> Iterator[Statement]:
    for market in facts.markets:
        yield fact(
            f"When a member of {market.market} is declared in default, final and locked trades stand. Its other "
            "trades with members are closed out at published prices, and creditors share its cover pro rata. The rest "
            "stays its debt: there is no default fund.",
            cite_mode(facts, market),
            facts.cite_rule("declare_default"),
        )
    if not facts.markets:
        yield risk(
            "No market has a close-out procedure: a defaulter's unsettled trades fail, and each counterparty bears its "
            "own loss.",
            _cite_no_netting(facts),
        )
    calendars = [row.terms.calendar for _, row in facts.read.books.rows(FailRulesRow)]
    for name in calendars:
        rules = facts.view(FailRules, "fail_rules", name)
        daily = listed(f"{each.category} {each.rate}" for each in rules.categories)
        rates = f"each day, {daily}; for a lack of cash, {rules.cash_rate} a year"
        yield fact(
            f"Settlement fails in {name} incur penalties: {rates}.",
            facts.cite(f"view fail_rules, {name}", rates, "market", "penalties", "rules", name),
        )
    if not calendars:
        yield risk("No market charges penalties for settlement fails.", facts.cite_count("markets", "has_penalties", 0))
    if facts.has("propose"):
        yield fact("A vote can expel a member, which can still settle its agreed trades.", facts.cite_rule("propose"))


def segregation(facts: Facts) -> Iterator[Statement]:
    yield fact(
        "Caps, cover and net positions are kept for each member account. Customers that share an omnibus account share "
        "its position and its cover.",
        facts.cite_rule("join_market"),
    )
    if facts.has("port_account"):
        yield risk(
            "Customers can port their accounts and holdings without the custodian's signature only after its expulsion "
            "by vote. A declaration of default alone ports nothing.",
            facts.cite_rule("port_account"),
        )


def links(facts: Facts) -> Iterator[Statement]:
    now_ms = facts.read.block.time_ms
    rows = [(key, row) for key, row in facts.read.books.rows(Link) if row.is_open and not 0 < row.until_ms < now_ms]
    value = listed(
        f"{asset_text(key[8:] + key[:4])} to {asset_text(key[8:] + key[4:8])}, up to "
        f"{amount_text(row.limit, facts.read.decimals(key[8:] + key[:4]))} net"
        for key, row in rows
    )
    yield fact(
        f"Open links between this ledger's registers, over which units move in one step: {len(rows):,}.",
        facts.cite_query("links", "select asset, to_asset, link_limit from links where is_open", value),
    )
    if mirrors := [name for name, is_mirror in facts.securities.items() if is_mirror]:
        yield risk(
            f"These securities mirror an external register, and carry no title: {listed(mirrors)}.",
            cite_securities(facts, mirrors),
        )
    if breaks := facts.view(Breaks, "breaks", b"", False).lines:
        names = listed(asset_text(line.asset) for line in breaks)
        yield risk(
            f"These mirrors differ from their register's last statement: {names}.",
            facts.cite("view breaks", names, "asset", "link", "breaks"),
        )
    if not facts.foreign_links:
        yield fact(
            "No other ledger is linked.", facts.cite("view ledger_links", "none in use", "link", "list", has_at=False)
        )
    for link in facts.foreign_links:
        caps = listed(f"{amount_text(each.cap, each.decimals)} {asset_text(each.asset)}" for each in link.assets)
        value = f"{link.status}, open {link.open} of at most {link.max_open}, caps {caps}"
        evidence = facts.cite(f"view ledger_links, {link.name}", value, "link", "list", has_at=False)
        if link.status != "live":
            yield risk(
                f"The link to the ledger {link.name} is {link.status}, and admits no new trade. Earmarked units wait "
                f"for a vote of the members in {counted(link.open, 'open trade')}.",
                evidence,
            )
            continue
        bound = f"Together they may earmark only {caps}." if link.assets else "No cap limits their amounts."
        yield risk(
            f"The link to the ledger {link.name} is live, and trusts a quorum of its "
            f"{counted(len(link.validators), 'validator')}. If that ledger halts, earmarked units wait; if its quorum "
            f"lies, it can take them without delivering, repeatedly. Up to {link.max_open:,} trades may be open. "
            + bound,
            evidence,
        )

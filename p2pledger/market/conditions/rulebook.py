"""The rulebook: the authorisation rules common to all networks.

Each operation falls under exactly one *article*. An article has a name, which refusals carry, and grants the operation
to roles or to the keeper of the register concerned. An article without grants admits anyone who can sign for the
accounts that the operation's rule names. Further requirements (being a party to the trade, holding the lock) are in
that rule.

Networks narrow the rulebook with permissions (``permissions.py``). A vote may change the roles of an article that is
not fixed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from types import MappingProxyType
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.parties import Role
from p2pledger.primitives.schema.forms import operation_name

__all__ = ["ARTICLES", "BOOK", "Article", "ArticleRow", "article_of", "as_voted", "name_of"]


@dataclass(frozen=True, slots=True)
class Article:
    """``roles`` may anywhere; with ``keeper``, the depository of the register concerned may too, there.

    ``fixed``: no permission reaches it, so that nobody shuts out those who could open again, or supervise.
    """

    name: str
    operations: tuple[str, ...]
    roles: tuple[Role, ...] = ()
    keeper: bool = False
    fixed: bool = False

    @property
    def open_to_all(self) -> bool:
        return not self.roles and not self.keeper

    def exists_in(self, rules_version: int) -> bool:
        """Return whether this rules version has any of its operations."""
        kinds = [kind for kind in OPERATIONS.values() if kind.exists_in(rules_version)]
        return any(operation_name(kind) in self.operations for kind in kinds)


ARTICLES: Final[tuple[Article, ...]] = (
    Article(
        "owners dispose of their own accounts",
        (
            "transfer", "lock", "release", "open", "set_policy", "pay", "stake", "unstake", "cross",
            "open_escrow", "fulfil_escrow", "return_escrow", "place_offer", "take_offer", "withdraw_offer",
            "pay_across", "release_payment", "cancel_payment", "elect",
        ),
    ),
    Article("issuers create and redeem what they have issued", ("issue", "redeem", "set_finality")),
    Article("issuers keep their cap tables",
            ("set_share_class", "set_option_pool", "grant_options", "record_vesting", "cancel_options",
             "import_history", "issue_imported")),
    Article("holders exercise their options", ("exercise_options",)),
    Article("issuers serve what they have issued",
            ("announce_action", "withdraw_action", "fund_action", "service_bond", "announce_reorganisation")),
    Article("owners make contracts, and publishers tell them prices",
            ("agree_contract", "secure_contract", "release_collateral", "exercise_contract", "end_contract",
             "publish_value", "agree_margin")),
    Article("owners lend and borrow against collateral",
            ("agree_repo_terms", "open_repo", "move_repo_margin", "reprice_repo", "substitute_repo", "change_repo_rate",
             "roll_repo", "end_repo", "deliver_repo_part", "pair_off_repos", "novate_repo", "close_out_repos")),
    Article("validators keep the ledger", ("set_validators", "report", "activate_rules")),
    Article("members govern by vote", ("propose", "cast_vote", "withdraw_proposal", "decree"), fixed=True),
    Article("customers leave an expelled custodian", ("port_account", "port_holding"), fixed=True),
    Article("validators attest their latency", ("attest_latency",), fixed=True),
    Article("parties instruct, affirm and settle trades of their own",
            ("instruct", "add_legs", "affirm", "set_hold", "cancel", "lock_instruction", "settle", "authorise_venue")),
    Article("grantors set limits, holders commit, venues reserve",
            ("set_limit", "end_limit", "commit_units", "reserve_units", "release_units")),
    Article("depositories write in their own register only",
            ("define", "describe", "set_status", "set_venue", "set_holder_rules", "reconcile"), keeper=True),
    Article("depositories link their own register only", ("agree_link", "end_link"), keeper=True),
    Article("operators and depositories sponsor parties",
            ("register_party",), roles=(Role.OPERATOR, Role.DEPOSITORY)),
    Article("depositories, brokers and banks keep accounts",
            ("register_account",), roles=(Role.DEPOSITORY, Role.BROKER, Role.BANK)),
    Article("depositories, brokers and banks allocate to customers",
            ("allocate",), roles=(Role.DEPOSITORY, Role.BROKER, Role.BANK)),
    Article("operators set permissions, depositories in their register",
            ("set_permission", "drop_permission"), roles=(Role.OPERATOR,), keeper=True, fixed=True),
    Article("supervisors, operators and depositories accredit issuers",
            ("accredit",), roles=(Role.REGULATOR, Role.OPERATOR, Role.DEPOSITORY), fixed=True),
    Article("supervisors, operators and depositories say whom to trust",
            ("trust_issuer",), roles=(Role.REGULATOR, Role.OPERATOR, Role.DEPOSITORY), fixed=True),
    Article("parties state claims in their own name", ("issue_claim", "revoke_claim")),
    Article("operators, depositories and venues keep calendars",
            ("set_calendar", "close_day", "reopen_day"), roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE)),
    Article("markets set their netting, and members agree to it",
            ("set_netting", "join_market", "leave_market", "post_cover", "withdraw_cover", "close_cycle",
             "declare_default")),
    Article("who keeps a calendar sets its rules for fails",
            ("set_fail_rules",), roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE)),
    Article("parties split their own trades and pay their own penalties",
            ("allow_partial", "settle_part", "allocate_block", "authorise_penalties")),
    Article("parties pay, set off and write off their own debts",
            ("pay_obligation", "set_off_obligations", "write_off_obligation")),
    Article("venues run their order books", ("set_book", "admit_trader"), roles=(Role.VENUE,)),
    Article("venues and their successors halt and close books",
            ("set_book_phase", "halt_book"), roles=(Role.VENUE, Role.DEPOSITORY)),
    Article("owners enter trading orders", ("enter_trading_order",)),
    Article("owners and venues cancel trading orders", ("cancel_trading_order",), fixed=True),
    Article("central banks authorise money", ("authorise_money", "set_payment_policy"), roles=(Role.CENTRAL_BANK,)),
    Article("the attestor of a money attests its deposits", ("attest",)),
    Article("central banks open RSCoin periods", ("open_rscoin_period", "end_rscoin"), roles=(Role.CENTRAL_BANK,)),
    Article("owners buy RSCoin notes", ("issue_rscoin",)),
    Article("holders redeem notes, and anybody reports a mintette", ("redeem_rscoin", "expel_mintette"), fixed=True),
    Article("central banks and supervisors quarantine a bank's money",
            ("quarantine",), roles=(Role.CENTRAL_BANK, Role.REGULATOR), fixed=True),
    Article("supervisors order, and a second one approves",
            ("order",), roles=(Role.REGULATOR,), fixed=True),
    Article("two supervisors stop the market", ("stop_market",), roles=(Role.REGULATOR,), fixed=True),
    Article("who is under an order appeals", ("appeal",), fixed=True),
    Article("owners negotiate on the board",
            ("post_indication", "request_quotes", "send_quote", "accept_quote", "decline_posting", "withdraw_posting")),
    Article("companies restrict their shares, and holders sell them",
            ("restrict_transfers", "lift_restrictions", "offer_sale", "accept_sale", "propose_drag",
             "consent_to_drag")),
    Article("companies and holders exercise their rights in a sale",
            ("approve_sale", "cancel_sale", "exercise_first_refusal", "tag_along"), fixed=True),
    Article("issuers call votes of their holders", ("call_vote", "withdraw_vote")),
    Article("holders vote, themselves or by proxy", ("cast_ballot", "appoint_proxy"), fixed=True),
    Article("issuers raise money, and investors subscribe",
            ("open_offering", "open_campaign", "subscribe", "bid_rate", "cancel_offering")),
    Article("offerings and campaigns run as agreed",
            ("withdraw_subscription", "reveal_secret", "report_milestone", "vote_in_campaign", "leave_campaign"),
            fixed=True),
    Article("institutions deploy programs", ("deploy_program",),
            roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE, Role.ISSUER, Role.BANK, Role.BROKER)),
    Article("owners call programs",
            ("call_program", "publish_program_file", "wake_program", "grow_program", "sweep_program")),
    Article("keepers run confidential pools, and owners use them",
            ("open_pool", "enter_pool", "transfer_notes", "leave_pool")),
    Article("nobody is locked into a confidential pool",
            ("replace_pool_key", "withdraw_note", "pay_pool_income", "redeem_notes", "close_pool"), fixed=True),
    Article("two supervisors freeze and seize notes",
            ("freeze_notes", "release_notes", "seize_note"), roles=(Role.REGULATOR,), fixed=True),
    Article("owners earmark units for trades across ledgers", ("earmark",)),
    Article("trades across ledgers finish by proof",
            ("refuse_trade", "relay_votes", "relay_validators", "report_fork", "checkpoint_link"), fixed=True),
    Article("parties post drafts", ("post_draft",)),
    Article("who is asked signs or declines a draft", ("sign_draft", "execute_draft", "decline_draft"), fixed=True),
    Article("owners name guardians, who replace their keys",
            ("set_recovery", "start_recovery", "cancel_recovery"), fixed=True),
    Article("two supervisors order new keys", ("order_recovery",), roles=(Role.REGULATOR,), fixed=True),
    Article("parties and operators retry or cancel parked tasks", ("retry_task", "cancel_task"), fixed=True),
)  # fmt: skip
"""All articles. Together they name every operation once."""

BOOK: Final[Mapping[str, Article]] = MappingProxyType(
    {operation: article for article in ARTICLES for operation in article.operations}
)
"""Name of an operation -> its article."""


@dataclass(frozen=True, slots=True)
class ArticleRow(PartRow):
    """By the name of an article: the roles to which a vote has granted it."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 3

    roles: tuple[str, ...]


def as_voted(books: Books, article: Article) -> Article:
    """The article as it stands in this network. The core judges none that names roles."""
    row = books.row(ArticleRow, ArticleRow.key(article.name.encode())) if article.roles else None
    return article if row is None else replace(article, roles=tuple(map(Role, row.roles)))


def name_of(code: int) -> str | None:
    """The name of the operation of a code; None where there is none."""
    kind = OPERATIONS.get(code)
    return None if kind is None else operation_name(kind)


@cache
def article_of(code: int) -> Article:
    """The article under which an operation stands. AssertionError where the rulebook is silent."""
    name = name_of(code) or ""
    assert name in BOOK, f"the rulebook says nothing about operation {code} ({name})"
    return BOOK[name]

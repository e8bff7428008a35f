"""The table of all commands, grouped by noun, with their former spellings. ``tree.py`` builds commands from it.

Every ledger operation has one place here. A former spelling is released: it stays in the table and keeps working.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple


class Entry(NamedTuple):
    """A command, or a group of commands."""

    name: str
    summary: str = ""
    """The line in the help of its parent; by default the beginning of its own help."""
    target: str = ""
    """``module:attribute`` below ``p2pledger.cli``: a function for a command, a Typer for a group."""
    members: tuple[Entry, ...] | None = None
    """The commands of a group, in addition to those of its Typer. None for a command."""
    operation: str = ""
    """The ledger operation from whose schema the command is generated."""
    was: str = ""
    """The former spelling."""


def _group(name: str, summary: str, *members: Entry, target: str = "", was: str = "") -> Entry:
    return Entry(name, summary, target, members, was=was)


def _send(name: str, operation: str, summary: str) -> Entry:
    return Entry(name, summary, operation=operation, was=f"market {operation.replace('_', '-')}")


def _moved(name: str, summary: str, target: str, was: str = "") -> Entry:
    """An entry that was at the top level, under the same name unless ``was`` gives another."""
    return Entry(name, summary, target, was=was or name)


_CLUSTER: Final = _group(
    "cluster",
    "Run a development network on this machine.",
    Entry("snapshot", "Save a running cluster under a name.", "operating.snapshots:snapshot"),
    Entry("restore", "Reset a cluster to a snapshot.", "operating.snapshots:restore"),
    Entry("index", "Show the height and size of the history index.", "holdings.follow:index"),
    _group("fault", "Inject and heal network and process faults.", target="operating.faults:app"),
    target="operating.cluster:app",
)

_TX: Final = _group(
    "tx",
    "Send a transfer or a trade, and look up its outcome.",
    _group(
        "raw",
        "Low-level forms of operations that have a simpler command.",
        _send("transfer", "transfer", "See 'tx transfer'."),
        _send("pay", "pay", "See 'tx pay'."),
        _send("set-finality", "set_finality", "See 'tx finality'."),
        _send("post-draft", "post_draft", "See 'draft post'."),
        _send("sign-draft", "sign_draft", "See 'draft sign'."),
        _send("execute-draft", "execute_draft", "See 'draft sign'."),
        _send("decline-draft", "decline_draft", "See 'draft decline'."),
        _send("agree-contract", "agree_contract", "See 'contract agree'."),
        _send("service-bond", "service_bond", "See 'contract service'."),
        Entry("set-book-phase", "See 'book phase'.", operation="set_book_phase"),
        Entry("halt-book", "See 'book halt'.", operation="halt_book"),
        Entry("enter-trading-order", "See 'book buy'.", operation="enter_trading_order"),
        Entry("cancel-trading-order", "See 'book cancel'.", operation="cancel_trading_order"),
        _group(
            "offering",
            "See 'company offering' and 'company campaign'.",
            Entry("subscribe", "See 'company offering subscribe'.", operation="subscribe"),
            Entry("bid-rate", "See 'company offering bid'.", operation="bid_rate"),
            Entry("withdraw-subscription", "See 'company offering withdraw'.", operation="withdraw_subscription"),
            Entry("reveal-secret", "See 'company offering reveal'.", operation="reveal_secret"),
            Entry("report-milestone", "See 'company campaign report'.", operation="report_milestone"),
            Entry("vote-in-campaign", "See 'company campaign vote'.", operation="vote_in_campaign"),
            Entry("leave-campaign", "See 'company campaign leave'.", operation="leave_campaign"),
        ),
        Entry("cast-ballot", "See 'company ballot cast'.", operation="cast_ballot"),
        Entry("import-history", "See 'captable import'.", operation="import_history"),
        Entry("issue-imported", "See 'captable import'.", operation="issue_imported"),
        _send("set-recovery", "set_recovery", "See 'account recovery set'."),
        _send("start-recovery", "start_recovery", "See 'account recovery start'."),
        _send("order-recovery", "order_recovery", "See 'account recovery order'."),
        _send("cancel-recovery", "cancel_recovery", "See 'account recovery cancel'."),
        _send("propose", "propose", "See 'network proposal make'."),
        _send("cast-vote", "cast_vote", "See 'network proposal vote'."),
        _send("withdraw-proposal", "withdraw_proposal", "See 'network proposal withdraw'."),
        _send("decree", "decree", "See 'network proposal decree'."),
        _send("set-validators", "set_validators", "See 'network validators submit'."),
        _send("activate-rules", "activate_rules", "See 'network rules submit'."),
        _send("stake", "stake", "See 'network stake add'."),
        _send("unstake", "unstake", "See 'network stake remove'."),
    ),
    target="trading.transactions:app",
)

_INSTRUCTION: Final = _group(
    "instruction",
    "Enter, affirm, hold and track settlement instructions.",
    _send("enter", "instruct", "Enter a settlement instruction."),
    _send("add-legs", "add_legs", "Add legs to an incomplete instruction."),
    _send("affirm", "affirm", "Affirm an instruction for one account."),
    _send("hold", "set_hold", "Put an instruction on hold, or release it."),
    _send("cancel", "cancel", "Cancel an instruction, or agree to cancel it."),
    _send("lock", "lock_instruction", "Reserve all legs, making it irrevocable."),
    _send("settle", "settle", "Settle all legs of an instruction now."),
    _send("allow-partial", "allow_partial", "Allow or refuse partial settlement."),
    _send("settle-part", "settle_part", "Settle a part of a trade."),
    _send("allocate", "allocate_block", "Allocate a block trade to sub-accounts."),
    target="trading.instructions:instruction_app",
)

_NETTING: Final = _group(
    "netting",
    "Run netting cycles: members, cover and defaults.",
    _send("set", "set_netting", "Set a market's settlement mode and cycles."),
    _send("join", "join_market", "Admit a member, or change its net debit cap."),
    _send("leave", "leave_market", "End a membership and return its cover."),
    _send("post-cover", "post_cover", "Pledge cash or securities as cover."),
    _send("withdraw-cover", "withdraw_cover", "Withdraw excess cover."),
    _send("close-cycle", "close_cycle", "Close the open cycle early."),
    _send("declare-default", "declare_default", "Declare a member in default."),
    target="trading.netting:app",
)

_REPO: Final = _group(
    "repo",
    "Open and manage repos and pledges.",
    _send("agree-terms", "agree_repo_terms", "Make or amend a master agreement; do this first."),
    _send("open", "open_repo", "Open a repo or a pledge."),
    _send("margin", "move_repo_margin", "Post or withdraw margin."),
    _send("reprice", "reprice_repo", "Adjust cash or collateral to today's price."),
    _send("substitute", "substitute_repo", "Substitute the collateral."),
    _send("change-rate", "change_repo_rate", "Change the repo rate from a given date."),
    _send("roll", "roll_repo", "Roll a repo over on the same terms."),
    _send("end", "end_repo", "Terminate a repo early, or release a pledge."),
    _send("deliver-part", "deliver_repo_part", "Settle a part of the opening or closing leg."),
    _send("pair-off", "pair_off_repos", "Settle two repos net."),
    _send("novate", "novate_repo", "Novate a repo to a central counterparty."),
    _send("close-out", "close_out_repos", "Close out all repos with a defaulted counterparty."),
    target="trading.repo:app",
)

_CONTRACT: Final = _group(
    "contract",
    "Check, agree and service ACTUS contracts.",
    Entry("agree", "Enter into a contract from a file of terms.", "trading.agreements:agree"),
    Entry("service", "Have the ledger pay a bond's coupons and principal.", "trading.agreements:service"),
    Entry("list", "List a party's contracts and their next events.", "trading.agreements:listed"),
    Entry("status", "Show a contract on the ledger.", "trading.agreements:status"),
    _moved("portfolio", "Sum the cash flows of a party's contracts by month.", "trading.agreements:portfolio"),
    _send("secure", "secure_contract", "Pledge collateral for a contract."),
    _send("release-collateral", "release_collateral", "Return the counterparty's collateral."),
    _send("agree-margin", "agree_margin", "Agree on daily valuation and margining."),
    _send("exercise", "exercise_contract", "Exercise an option, or call a loan."),
    _send("end", "end_contract", "Terminate a contract early."),
    target="trading.contract_files:app",
)

_BOOK: Final = _group(
    "book",
    "Run order books and auctions, and trade in them.",
    Entry("list", "List the books, with their best prices.", "trading.book:books"),
    Entry("show", "Show a book's terms, depth and indicative price.", "trading.book:show"),
    Entry("buy", "Enter a bid: a limit or market order.", "trading.book_sending:buy"),
    Entry("sell", "Enter an ask: a limit or market order.", "trading.book_sending:sell"),
    Entry("replace", "Change the terms of a trading order.", "trading.book_sending:replace"),
    Entry("cancel", "Cancel a trading order.", "trading.book_sending:cancel"),
    Entry("orders", "List the open trading orders of a party or a book.", "trading.book:orders"),
    Entry("order", "Show a trading order, open or finished.", "trading.book:order"),
    Entry(
        "executions", "List or follow the fills and other events of trading orders.", "trading.book_history:executions"
    ),
    Entry("trades", "List a book's anonymous trades, or their bars.", "trading.book_history:trades"),
    Entry("set", "As a venue, list a security or change a book's terms.", operation="set_book"),
    Entry("phase", "Move a book into another trading phase.", "trading.book_sending:phase"),
    Entry("halt", "Halt a book.", "trading.book_sending:halt"),
    Entry("resume", "Resume a halted book.", "trading.book_sending:resume"),
    Entry("admit", "Admit a party to a venue's books, or end that.", operation="admit_trader"),
    Entry("members", "List the parties that a venue has admitted.", "trading.book:members"),
    Entry("replay", "Run a file of orders through the rules; print the trades.", "trading.book_replay:replay"),
)

_MARKET: Final = _group(
    "market",
    "Calendars, venues, offers, limits, penalties and debts.",
    _group(
        "calendar",
        "Set business days and cut-off times.",
        _send("set", "set_calendar", "Create or replace a calendar."),
        _send("close-day", "close_day", "Close a business day at short notice."),
        _send("reopen-day", "reopen_day", "Reopen a day that was closed at short notice."),
    ),
    _group(
        "venue",
        "Bring in trading venues, test them, and report their instructions.",
        Entry("apply", "Bring the venues of a file onto the ledger.", "trading.venue_file:apply"),
        Entry("conformance", "Test a venue's connection, step by step.", "trading.venue_file:conformance"),
        _send("authorise", "authorise_venue", "Let a venue instruct for an account, or revoke that."),
        _send("enable", "set_venue", "Enable or disable a venue for an asset."),
        target="oversight.venue:venue_app",
        was="venue",
    ),
    _group(
        "offer",
        "Place and take standing offers.",
        _send("place", "place_offer", "Offer lots of one asset for another."),
        _send("take", "take_offer", "Take lots of an offer."),
        _send("withdraw", "withdraw_offer", "Withdraw the rest of an offer."),
    ),
    _group(
        "board",
        "Negotiate over the counter: requests and quotes.",
        Entry("list", "List the indications and requests to everybody.", "trading.board:board"),
        Entry("negotiations", "List the open postings by a party or to it.", "trading.board:negotiations"),
        Entry("indicate", "Post an indication of interest.", operation="post_indication"),
        Entry("request", "Ask dealers, or everybody, for quotes.", operation="request_quotes"),
        Entry("quote", "Answer with a firm quote or a counter-offer.", operation="send_quote"),
        Entry("accept", "Accept a quote, and settle it.", operation="accept_quote"),
        Entry("decline", "Decline a request or a quote.", operation="decline_posting"),
        Entry("withdraw", "Withdraw your own posting.", operation="withdraw_posting"),
    ),
    _group(
        "credit",
        "Manage credit lines, limits and committed positions.",
        _send("set-limit", "set_limit", "Set or change a credit line or a limit."),
        _send("end-limit", "end_limit", "End a credit line or a limit."),
        _send("commit", "commit_units", "Commit units to a venue for the day."),
        _send("reserve", "reserve_units", "As a venue, reserve an account's units."),
        _send("release", "release_units", "Release committed or reserved units."),
        target="trading.credit:app",
        was="credit",
    ),
    _group(
        "penalties",
        "Set and list penalties for settlement fails.",
        _send("set-rules", "set_fail_rules", "Set penalty rates, retries and the buy-in day."),
        _send("authorise", "authorise_penalties", "Authorise direct debits for penalties."),
        target="trading.penalties:app",
        was="penalties",
    ),
    _group(
        "obligation",
        "List, pay, set off and write off debts.",
        _moved("list", "List a party's payables and receivables.", "trading.obligations:obligations", "obligations"),
        _send("pay", "pay_obligation", "Pay an obligation, in full or in part."),
        _send("set-off", "set_off_obligations", "Set off two mutual obligations."),
        _send("write-off", "write_off_obligation", "Forgive an amount of an obligation."),
    ),
    _send("publish-value", "publish_value", "Publish a price or a rate for a date."),
)

_PARTY: Final = _group(
    "party",
    "Register parties; see their tasks, income and permissions.",
    Entry("list", "List all parties.", "holdings.directory:parties"),
    _send("register", "register_party", "Register a party, or change its entry."),
    _send("accredit", "accredit", "Accredit an issuer until a given time."),
    _moved("tasks", "List the actions that a party must take, by deadline.", "trading.tasks:tasks"),
    _moved("income", "List announced interest and dividends due to a party.", "holdings.income:income"),
    _moved("investor", "Show an investor's holdings across all registers.", "holdings.positions:investor"),
    _moved("parked", "List scheduled tasks that are parked after a fault.", "operating.parked:parked"),
    _send("retry-task", "retry_task", "Put a parked task back into the queue."),
    _send("cancel-task", "cancel_task", "Delete a parked task."),
    _group(
        "permissions",
        "Set and explain permissions.",
        _send("set", "set_permission", "Allow or deny operations."),
        _send("drop", "drop_permission", "Remove a permission."),
        target="oversight.permissions:permissions_app",
        was="permissions",
    ),
    _group(
        "lei",
        "Check and onboard parties by GLEIF's files.",
        Entry("read", "List the records of a GLEIF file.", "oversight.lei:read"),
        Entry("onboard", "Match or register parties; record flags and parents.", "oversight.lei:onboard"),
    ),
    _group(
        "claim",
        "Issue and revoke identity claims, such as KYC.",
        _send("issue", "issue_claim", "Issue or renew a claim about a party."),
        _send("revoke", "revoke_claim", "Revoke a claim."),
        _send("trust", "trust_issuer", "Trust or distrust an issuer of claims."),
    ),
)

_ACCOUNT: Final = _group(
    "account",
    "Open accounts; positions, escrows, freezes and key recovery.",
    _send("open", "open", "Open an account under a signing policy."),
    _send("register", "register_account", "Record an account's owner and custodian."),
    _send("set-policy", "set_policy", "Replace an account's signing policy."),
    _moved("positions", "Show holdings by bucket, with their encumbrances.", "holdings.positions:positions"),
    _moved("follow", "Stream the events of an account.", "holdings.follow:follow"),
    _moved("look-through", "List the beneficial owners of an omnibus holding.", "holdings.positions:look_through"),
    _send("allocate", "allocate", "Reallocate units within an omnibus account."),
    _send("lock", "lock", "Lock free units under a controller."),
    _send("release", "release", "Release locked units to their owner."),
    _send("port", "port_account", "Move an account away from an expelled custodian."),
    _send("port-holding", "port_holding", "Move a customer's units out of an expelled member's omnibus."),
    _group(
        "escrow",
        "Hold units for a beneficiary under conditions.",
        _send("open", "open_escrow", "Put units in escrow."),
        _send("fulfil", "fulfil_escrow", "Meet the conditions, and pay the beneficiary."),
        _send("return", "return_escrow", "As the beneficiary, return the units."),
        Entry("secret", "Show a hash lock's status and revealed secret.", "holdings.escrow:secret"),
    ),
    _group(
        "orders",
        "Issue, list and appeal regulatory orders.",
        _send("issue", "order", "As two regulators, issue or lift an order."),
        Entry("stop-market", "As two regulators, stop all business for a time.", operation="stop_market"),
        _send("appeal", "appeal", "Appeal against an order."),
        target="oversight.orders:orders_app",
        was="orders",
    ),
    _group("recovery", "Replace lost or stolen keys.", target="governance.recovery:app", was="recovery"),
)

_ASSET: Final = _group(
    "asset",
    "Define and issue assets; holders and corporate actions.",
    Entry("list", "List all assets.", "holdings.directory:assets"),
    Entry("show", "Show an asset with its governing law and documents.", "holdings.directory:show_asset"),
    _send("define", "define", "Create an asset in a register."),
    _send("describe", "describe", "Set an instrument's reference data."),
    _send("set-status", "set_status", "Activate or suspend an instrument."),
    _send("set-holder-rules", "set_holder_rules", "Restrict who may hold an asset, and how much."),
    _send("issue", "issue", "Issue units to an account."),
    _send("redeem", "redeem", "Redeem free units."),
    _moved("holders", "List the holders of an asset.", "holdings.positions:holders"),
    _group(
        "action",
        "Announce and fund corporate actions.",
        _moved("list", "List the corporate actions of an asset.", "holdings.income:actions", "actions"),
        _send("announce", "announce_action", "Announce or correct a corporate action."),
        Entry("reorganise", "Announce a split, merger, tender or the like.", operation="announce_reorganisation"),
        Entry("elect", "Choose an option of a reorganisation.", operation="elect"),
        Entry("show", "Show a reorganisation and its elections.", "holdings.reorganisations:show"),
        Entry("outturns", "List what reorganisations would bring a party.", "holdings.reorganisations:outturns"),
        _send("fund", "fund_action", "Pay in the proceeds for the holders."),
        _send("withdraw", "withdraw_action", "Withdraw an action before its record date ends."),
    ),
    _group(
        "link",
        "Move units between registers, and reconcile mirrors.",
        _send("agree", "agree_link", "Link two registers for an instrument."),
        _send("end", "end_link", "Close a link to new transfers."),
        _send("cross", "cross", "Move units to another register."),
        _send("reconcile", "reconcile", "State an external register's end-of-day total."),
        _moved("breaks", "List mirrors that disagree with their registers.", "trading.tasks:breaks"),
    ),
)

_COMPANY: Final = _group(
    "company",
    "Raise money, restrict sales of shares, and hold ballots.",
    _group(
        "offering",
        "Offer securities to the public; subscribe and bid.",
        Entry("list", "List the offerings and campaigns.", "holdings.offerings:offerings"),
        Entry("show", "Show the terms and results of an offering.", "holdings.offerings:show"),
        Entry("subscriptions", "List subscriptions and their results.", "holdings.offerings:subscriptions"),
        Entry("open", "As an issuer, open an offering or an auction.", operation="open_offering"),
        Entry(
            "subscribe",
            "Subscribe to an offering or a campaign, or bid a price.",
            "holdings.offering_sending:subscribe",
        ),
        Entry("bid", "Bid a yield or a discount rate.", "holdings.offering_sending:bid"),
        Entry("withdraw", "Withdraw a subscription before the cut-off.", "holdings.offering_sending:withdraw"),
        Entry("cancel", "Cancel an offering, or give up a campaign.", operation="cancel_offering"),
        Entry("secret", "Write a secret for a lottery, and print its hash.", "holdings.offering_sending:secret"),
        Entry("reveal", "Reveal a lottery's secret.", "holdings.offering_sending:reveal"),
        Entry("draw", "Repeat a lottery, and compare the winners.", "holdings.offerings:draw"),
    ),
    _group(
        "campaign",
        "Crowdfund by milestones; subscribe under 'offering'.",
        Entry("show", "Show a campaign's money, milestones and votes.", "holdings.offerings:campaign"),
        Entry("open", "As an issuer, open a crowdfunding campaign.", operation="open_campaign"),
        Entry("report", "Report a milestone, and open the vote.", "holdings.offering_sending:report"),
        Entry("vote", "Vote to release, reject or stop.", "holdings.offering_sending:vote"),
        Entry("leave", "Return securities for your unreleased money.", "holdings.offering_sending:leave"),
    ),
    _group(
        "restrictions",
        "Set, show and lift the transfer restrictions of a share.",
        Entry("set", "Restrict a share, or amend its terms.", operation="restrict_transfers"),
        Entry("show", "Show the restrictions of a share.", "trading.restrictions:terms"),
        Entry("lift", "End the restrictions of a share.", operation="lift_restrictions"),
    ),
    _group(
        "sale",
        "Sell restricted shares: first refusal, tag-along, drag-along.",
        Entry("list", "List the open sales that concern a party.", "trading.restrictions:sales"),
        Entry("show", "Show a sale or a drag-along.", "trading.restrictions:show"),
        Entry("offer", "Offer shares to a named buyer.", operation="offer_sale"),
        Entry("accept", "As the buyer, accept a sale and reserve its price.", operation="accept_sale"),
        Entry("approve", "As the company, let a sale go ahead.", operation="approve_sale"),
        Entry("cancel", "Withdraw, decline or reject a sale.", operation="cancel_sale"),
        Entry("buy", "Exercise a right of first refusal.", operation="exercise_first_refusal"),
        Entry("tag", "Join a founder's sale as a seller.", operation="tag_along"),
        Entry("drag", "Bid for all shares, as a drag-along.", operation="propose_drag"),
        Entry("consent", "Consent to a drag-along.", operation="consent_to_drag"),
    ),
    _group(
        "ballot",
        "Call votes of holders, and cast ballots.",
        Entry("call", "Call a vote on a resolution, or an election.", operation="call_vote"),
        Entry("withdraw", "Withdraw a vote before its record date ends.", operation="withdraw_vote"),
        Entry("cast", "Cast, replace or withdraw a ballot.", "holdings.ballots:cast"),
        Entry("proxy", "Appoint or revoke a proxy.", operation="appoint_proxy"),
        Entry("list", "List the votes of a share class.", "holdings.ballots:votes"),
        Entry("show", "Show the terms, count and result of a vote.", "holdings.ballots:show"),
        Entry("ballots", "List who voted how, or a party's votes.", "holdings.ballots:ballots"),
    ),
)

_CAPTABLE: Final = _group(
    "captable",
    "Show, import and export a cap table; grant options.",
    Entry("show", "Show who owns a company, today or at a date.", "holdings.cap_table:show"),
    Entry("isin", "Make up an ISIN for a private company's shares.", "holdings.cap_table:isin"),
    Entry("chain", "Show a certificate's predecessors and successors.", "holdings.cap_table:chain"),
    Entry("grants", "List the open option grants.", "holdings.cap_table:grants"),
    Entry("vesting", "Show the instalments of a grant.", "holdings.cap_table:vesting"),
    Entry("history", "List every change of a cap table.", "holdings.cap_table:history"),
    Entry("import", "Import a company from an OCF package.", "holdings.cap_table:import_package"),
    Entry("export", "Export a company as an OCF package.", "holdings.cap_table:export_package"),
    Entry("class", "Make a security a share class, or change its terms.", operation="set_share_class"),
    Entry("pool", "Create or resize an option pool.", operation="set_option_pool"),
    Entry("grant", "Grant options.", operation="grant_options"),
    Entry("vest", "Record a vesting event, or accelerate vesting.", operation="record_vesting"),
    Entry("exercise", "Exercise vested options.", operation="exercise_options"),
    Entry("cancel", "Cancel options.", operation="cancel_options"),
)

_MONEY: Final = _group(
    "money",
    "Authorise and attest money, and pay across banks.",
    _send("authorise", "authorise_money", "Admit an asset as money."),
    _send("attest", "attest", "Attest the deposits that back a bank's money."),
    _send("pay", "pay_across", "Pay a customer of another bank."),
    _send("release-payment", "release_payment", "Retry a queued payment now."),
    _send("cancel-payment", "cancel_payment", "Return a queued payment to its payer."),
    _send("quarantine", "quarantine", "Quarantine a failed bank's money, or lift that."),
    _send("set-policy", "set_payment_policy", "Restrict a currency to authorised money."),
    _group(
        "rscoin",
        "Issue, pay and redeem central-bank notes.",
        Entry("show", "Show the period, its mintettes and the reserve.", "holdings.rscoin:show"),
        Entry("issue", "Lock money in the reserve, for a note.", "holdings.rscoin:issue"),
        Entry("balance", "Show a wallet's notes.", "holdings.rscoin:balance"),
        Entry("pay", "Pay with notes, and get a receipt.", "holdings.rscoin:pay"),
        Entry("receive", "Verify a receipt, and take its notes.", "holdings.rscoin:receive"),
        Entry("redeem", "Set notes aside for redemption.", "holdings.rscoin:redeem"),
        Entry("collect", "Collect the money of redeemed notes.", "holdings.rscoin:collect"),
        Entry("open", "As the central bank, open the first period.", "holdings.rscoin:open_first"),
        Entry("close", "Audit the period, and open the next.", "holdings.rscoin:close"),
        Entry("resume", "Give the period to mintettes that lack it.", "holdings.rscoin:resume"),
        Entry("end", "Give notice of the end of the notes, or end them.", "holdings.rscoin:end"),
        Entry("mintette", "Run a mintette.", "holdings.rscoin:mintette"),
        _group(
            "raw",
            "The ledger operations behind these commands.",
            Entry("open-period", "See 'money rscoin close'.", operation="open_rscoin_period"),
            Entry("issue", "Buy a note for any key.", operation="issue_rscoin"),
            Entry("redeem", "See 'money rscoin collect'.", operation="redeem_rscoin"),
            Entry("expel", "Submit evidence against a mintette.", operation="expel_mintette"),
            Entry("end", "See 'money rscoin end'.", operation="end_rscoin"),
        ),
    ),
    target="holdings.money:money_app",
)

_REPORT: Final = _group(
    "report",
    "Report trades, fails and exposure; export and query tables.",
    Entry("costs", "Compare a consortium with one registrar and with T+1.", "measurement.costs:costs"),
    Entry("pfmi", "Write a disclosure against the PFMI.", "oversight.pfmi:pfmi"),
    _moved("export", "Export tables as Parquet, CSV or JSON Lines.", "holdings.data:export"),
    _moved("sql", "Query the ledger in SQL.", "holdings.data:sql"),
    target="oversight.reports:app",
)

_AUDIT: Final = _group(
    "audit",
    "Run audit rules, and trace who did what.",
    Entry("rules", "List the audit rules, or print their SQL.", "oversight.audit_rules:rules"),
    Entry("check", "Run the audit rules over the whole ledger.", "oversight.audit_rules:check"),
    Entry("exceptions", "List the open exceptions of 'audit check'.", "oversight.audit_rules:exceptions"),
    Entry("acknowledge", "Record that exceptions were investigated.", "oversight.audit_rules:acknowledge"),
    Entry("trail", "Show who did what, by which authority.", "oversight.trail:trail"),
    Entry("verify", "Check the proof of a trail offline.", "oversight.trail:verify"),
    target="oversight.auditing:app",
)

_PROOF: Final = _group(
    "proof",
    "Prove holdings, records and finality to outsiders.",
    _moved("certificate", "Write a file that proves a block final.", "proofs.certificate:certificate"),
    _group("light", "Check headers and holdings as a light client.", target="proofs.light:app", was="light"),
    target="proofs.proof:app",
)

_NODE: Final = _group(
    "node",
    "Run an institution's node, its explorer and its storage.",
    _moved("web", "Serve the explorer and the HTTP API.", "operating.web:app"),
    _group("storage", "Show disk use, and prune old blocks.", target="operating.storage:app", was="storage"),
    _moved("doctor", "Check whether this machine is fit to run nodes.", "operating.doctor:doctor"),
    _moved("version", "Show the versions of the package, its core and Python.", "tree:version"),
    target="operating.node:app",
)

_NETWORK: Final = _group(
    "network",
    "Found and govern a network; inspect blocks and forks.",
    _group("genesis", "Found a network with other institutions.", target="operating.genesis:app", was="genesis"),
    _moved("rulebook", "Print the rules in force, or their history.", "governance.rulebook:rulebook"),
    _group(
        "proposal", "Change members, validators and rules by vote.", target="governance.proposals:app", was="proposal"
    ),
    _group(
        "validators",
        "Show and change the validator set.",
        _send("report", "report", "Submit evidence that a validator signed twice."),
        _send("attest-latency", "attest_latency", "Report a validator's block latency."),
        target="governance.validators:app",
        was="validators",
    ),
    _group("rules", "Show and upgrade the rules version.", target="governance.rules:app", was="rules"),
    _group("readers", "Show and change who may read the ledger.", target="governance.readers:app", was="readers"),
    _moved("capacity", "Show the block limits, and their reasons.", "governance.capacity:capacity"),
    _group("stake", "Stake native money on block producers.", target="governance.stake:app", was="stake"),
    _group(
        "delegates",
        "Elect block producers (dpos).",
        _moved("vote", "Vote for a delegate with native money.", "governance.stake:delegate", "delegate"),
        _moved("unvote", "Withdraw a vote for a delegate.", "governance.stake:undelegate", "undelegate"),
        target="governance.stake:delegates_app",
        was="delegates",
    ),
    _group("block", "Inspect blocks.", target="holdings.inspect:block_app", was="block"),
    _group("fork", "Inspect reorganisations, forks and equivocation.", target="proofs.fork:app", was="fork"),
    _group("restart", "Restart a network that has lost its quorum.", target="operating.restart:app", was="restart"),
)

_BENCH: Final = _group(
    "bench",
    "Benchmark, tune and simulate.",
    Entry("two-ledgers", "Measure trades across two linked clusters.", "measurement.two_ledgers:speed"),
    Entry("link-faults", "Check those trades while processes are killed.", "measurement.two_ledgers:faults"),
    _moved("tune", "Find the parameters with the lowest latency.", "measurement.tune:tune"),
    _group("sim", "Run nodes in a deterministic simulation.", target="measurement.sim:app", was="sim"),
    target="measurement.bench:app",
)

_FIX: Final = _group(
    "fix",
    "Connect trading systems through FIX 4.4 and 5.0 SP2.",
    Entry("init", "Write a first configuration of the gateway.", "trading.fix:init"),
    Entry("password", "Hash a session's password for the configuration.", "trading.fix:password"),
    Entry("serve", "Run the gateway: orders, trade capture, allocation and drop copy.", "trading.fix:serve"),
    Entry("echo", "Test a FIX engine against the gateway's session layer.", "trading.fix:echo"),
)

_LINK: Final = _group(
    "link",
    "Settle trades across linked ledgers.",
    Entry("up", "Start two linked development networks with a relayer.", "links.running:up"),
    Entry("down", "Stop them.", "links.running:down"),
    Entry("terms", "Write the terms of a trade into a file.", "links.trades:write_terms"),
    Entry("show", "Print the terms of a trade in words.", "links.trades:show"),
    Entry("earmark", "Set aside the units that you deliver.", "links.trades:earmark"),
    Entry("refuse", "Refuse a trade, so that its earmarks are returned.", "links.trades:refuse"),
    Entry("status", "Show where a trade stands, and what it waits for.", "links.trades:status"),
    Entry("trades", "List the open earmarks.", "links.trades:trades"),
    Entry("finish", "Finish a trade without a running relayer.", "links.trades:finish"),
    Entry("relay", "Run a relayer.", "links.running:relay"),
    Entry("describe", "Write a network's public description.", "links.voting:describe"),
    Entry("propose", "Propose a link to another network, or renew one.", "links.voting:propose"),
    Entry("vote", "Check a proposed link, and vote for it.", "links.voting:vote"),
    Entry("list", "List the links.", "links.voting:listed"),
    _group(
        "raw",
        "Low-level forms of the operations.",
        Entry("earmark", "Set this ledger's legs of a trade aside.", operation="earmark"),
        Entry("refuse-trade", "Vote against a trade.", operation="refuse_trade"),
        Entry("relay-votes", "Prove another ledger's header and votes.", operation="relay_votes"),
        Entry("relay-validators", "Prove another ledger's next validators.", operation="relay_validators"),
        Entry("report-fork", "Freeze the link to a ledger that has forked.", operation="report_fork"),
        Entry("checkpoint-link", "Let another ledger retire its old votes.", operation="checkpoint_link"),
    ),
)

_PROGRAM: Final = _group(
    "program",
    "Write, deploy and call programs in Vyper.",
    Entry("new", "Write a template with its tests.", "programs.authoring:new"),
    Entry("deploy", "Compile a source file, and deploy it.", "programs.sending:deploy"),
    Entry("call", "Call a function of a program.", "programs.sending:call"),
    Entry("read", "Print the result of a view function.", "programs.reading:read"),
    Entry("list", "List programs.", "programs.reading:programs"),
    Entry("show", "Show a program's state and functions, or its source.", "programs.reading:show"),
    Entry("events", "List a program's events.", "programs.reading:events"),
    Entry("calls", "List a program's calls and wake-ups.", "programs.reading:calls"),
    Entry("trace", "Follow a call through the source, line by line.", "programs.reading:trace"),
    Entry("verify", "Recompile a program's source, and compare.", "programs.authoring:verify"),
    Entry("publish", "Publish a source and ABI that the deployment left out.", "programs.sending:publish"),
    Entry("wake", "Retry a failed wake-up now.", "programs.sending:wake"),
    Entry("grow", "Reserve more storage for a program.", "programs.sending:grow"),
    Entry("sweep", "As the heir, collect the units of a finished program.", "programs.sending:sweep"),
    _group(
        "raw",
        "The operations, with bytecode and data in hexadecimal.",
        Entry("deploy", "Deploy compiled bytecode.", operation="deploy_program"),
        Entry("call", "Call a program with encoded data.", operation="call_program"),
        Entry("publish", "Publish a program's source or ABI.", operation="publish_program_file"),
        Entry("wake", "Retry a program's failed wake-up.", operation="wake_program"),
        Entry("grow", "Reserve more storage for a program.", operation="grow_program"),
        Entry("sweep", "Collect the units of a finished program.", operation="sweep_program"),
    ),
)

_CONFIDENTIAL: Final = _group(
    "confidential",
    "Hold and settle with hidden names and amounts.",
    Entry("enter", "Turn free units into notes.", "confidential.wallet:enter"),
    Entry("leave", "Turn notes into free units.", "confidential.wallet:leave"),
    Entry("lodge", "Lodge tickets, to be paid while offline.", "confidential.wallet:lodge"),
    Entry("withdraw", "Take notes out in public, without the keeper.", "confidential.wallet:withdraw"),
    Entry("pools", "List the pools, with their keepers and totals.", "confidential.oversight:pools"),
    Entry("enable", "Switch on an asset's confidential holdings.", "confidential.oversight:enable"),
    Entry("key", "Print a keeper's or regulator's key for 'enable'.", "confidential.oversight:key"),
    Entry("replace-key", "Replace the keeper's or regulator's key.", "confidential.oversight:replace_key"),
    Entry("serve", "Run a keeper's service.", "confidential.keeper:serve"),
    Entry("register", "As keeper or regulator, show who holds the notes.", "confidential.oversight:register"),
    Entry("freeze", "As regulators, freeze an owner's notes.", "confidential.oversight:freeze"),
    Entry("release", "As regulators, lift a freeze of notes.", "confidential.oversight:release"),
    Entry("claw-back", "As regulators, take units from an owner's notes.", "confidential.oversight:claw_back"),
    Entry("open", "Prove who traded how much in a transaction.", "confidential.opening:open_transaction"),
    Entry("verify", "Verify such a proof offline.", "confidential.opening:verify"),
    Entry("audit", "Check that a pool's notes sum to its public units.", "confidential.opening:audit"),
    _group(
        "raw",
        "The ledger operations behind these commands.",
        Entry("open", "Open an asset's pool.", operation="open_pool"),
        Entry("replace-key", "Replace the keeper's or regulator's key.", operation="replace_pool_key"),
        Entry("enter", "Turn free units into notes.", operation="enter_pool"),
        Entry("transfer", "Spend notes, and create two.", operation="transfer_notes"),
        Entry("leave", "Turn notes into free units.", operation="leave_pool"),
        Entry("withdraw", "Open a note, and pay it to its owner.", operation="withdraw_note"),
        Entry("freeze", "Freeze notes.", operation="freeze_notes"),
        Entry("release", "Lift a freeze from notes.", operation="release_notes"),
        Entry("seize", "Claw back a note.", operation="seize_note"),
        Entry("pay-income", "Pass on a pool's income.", operation="pay_pool_income"),
        Entry("redeem", "Cancel the notes of a redeemed bond.", operation="redeem_notes"),
        Entry("close", "Wind a pool down.", operation="close_pool"),
    ),
)

SECTIONS: Final = {
    "Start here": (
        Entry("demo", "Settle trades on a temporary cluster, and verify the result.", "operating.demo:demo"),
        _CLUSTER,
    ),
    "Trade and settle": (
        _TX,
        Entry("import", "Import a market from a workbook or CSV files.", "trading.importing:import_files"),
        _group("draft", "Collect several parties' signatures for a transaction.", target="trading.drafts:app"),
        _BOOK,
        _INSTRUCTION,
        _group("message", "Receive and write ISO 20022 messages.", target="trading.messages:app"),
        _FIX,
        _NETTING,
        _REPO,
        _CONTRACT,
        _PROGRAM,
        _LINK,
        _CONFIDENTIAL,
        _MARKET,
    ),
    "Parties and assets": (
        Entry("holdings", "Show a party's free and locked holdings.", "holdings.inspect:holdings"),
        Entry("statement", "Print a statement of account.", "holdings.statement:statement"),
        _PARTY,
        _ACCOUNT,
        _ASSET,
        _MONEY,
        _COMPANY,
        _CAPTABLE,
    ),
    "Report, verify and operate": (
        _REPORT,
        _AUDIT,
        _PROOF,
        Entry("verify", "Verify stored data offline, from the genesis on.", "proofs.verify:verify"),
        _NODE,
        _NETWORK,
        _group("keys", "Create, encrypt and inspect key files.", target="operating.keys:app"),
        _BENCH,
    ),
}
"""The top level. Its help must fit 40 lines, so a new command usually belongs in a group."""

ROOT: Final = _group("p2pledger", "", *(entry for section in SECTIONS.values() for entry in section))


def entries_below(group: Entry = ROOT, path: str = "") -> Iterator[tuple[str, Entry]]:
    """Yield every entry of the table below ``group``, with the words that lead to it from there."""
    for entry in group.members or ():
        yield path + entry.name, entry
        yield from entries_below(entry, f"{path}{entry.name} ")


def former_spellings() -> dict[str, str]:
    """Return the present spelling for each former one."""
    return {entry.was: path for path, entry in entries_below() if entry.was not in ("", path)}

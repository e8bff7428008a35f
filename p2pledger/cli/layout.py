"""The table of all commands, grouped by noun. ``tree.py`` builds commands from it.

The command of a ledger operation is not listed: the operation declares its path, and ``members_of`` adds it to its
group.

The hints that point to the commands of a feature stand here too, so that a command is renamed or removed in one file.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple


class Entry(NamedTuple):
    """A command, or a group of commands."""

    name: str
    summary: str = ""
    """The line in the help of its parent; by default the beginning of its own help."""
    target: str = ""
    """``module:attribute`` below ``p2pledger.cli``: a function for a command, a Typer for a group."""
    members: tuple[Entry, ...] | None = None
    """The commands of a group, in addition to its operations and those of its Typer. None for a command."""
    operation: str = ""
    """The ledger operation from whose schema the command is generated."""


def _group(name: str, summary: str, *members: Entry, target: str = "") -> Entry:
    return Entry(name, summary, target, members)


_CLUSTER: Final = _group(
    "cluster",
    "Run a development network on this machine.",
    Entry("add", "Add a validator or an observer to a running cluster.", "operating.adding:add"),
    Entry("logs", "Show the nodes' logs, merged in time order.", "operating.logs:logs"),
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
        _group("offering", "See 'company offering' and 'company campaign'."),
    ),
    target="trading.transactions:app",
)

_INSTRUCTION: Final = _group(
    "instruction",
    "Enter, affirm, hold and track settlement instructions.",
    target="trading.instructions:instruction_app",
)

_NETTING: Final = _group("netting", "Run netting cycles: members, cover and defaults.", target="trading.netting:app")

_REPO: Final = _group("repo", "Open and manage repos and pledges.", target="trading.repo:app")

_CONTRACT: Final = _group(
    "contract",
    "Check, agree and service ACTUS contracts.",
    Entry("agree", "Enter into a contract from a file of terms.", "trading.agreements:agree"),
    Entry("text", "Print a contract's terms as clauses, in English and Chinese.", "trading.contract_texts:text"),
    Entry("check", "Check a contract's text against the ledger or a draft.", "trading.contract_texts:check"),
    Entry("service", "Have the ledger pay a bond's coupons and principal.", "trading.agreements:service"),
    Entry("list", "List a party's contracts and their next events.", "trading.agreements:listed"),
    Entry("status", "Show a contract on the ledger.", "trading.agreements:status"),
    Entry("portfolio", "Sum the cash flows of a party's contracts by month.", "trading.agreements:portfolio"),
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
    Entry("cancel-all", "Cancel all trading orders of a party or a book.", "trading.book_sending:cancel_all"),
    Entry("orders", "List the open trading orders of a party or a book.", "trading.book:orders"),
    Entry("order", "Show a trading order, open or finished.", "trading.book:order"),
    Entry(
        "executions", "List or follow the fills and other events of trading orders.", "trading.book_history:executions"
    ),
    Entry("trades", "List a book's anonymous trades, or their bars.", "trading.book_history:trades"),
    Entry("phase", "Move a book into another trading phase.", "trading.book_sending:phase"),
    Entry("halt", "Halt a book.", "trading.book_sending:halt"),
    Entry("resume", "Resume a halted book.", "trading.book_sending:resume"),
    Entry("members", "List the parties that a venue has admitted.", "trading.book:members"),
    Entry("replay", "Run a file of orders through the rules; print the trades.", "trading.book_replay:replay"),
)

_MARKET: Final = _group(
    "market",
    "Calendars, venues, offers, limits, penalties and debts.",
    _group("calendar", "Set business days and cut-off times."),
    Entry("terms", "Show the terms in force of a calendar, rule or other record.", "trading.terms:terms"),
    _group(
        "venue",
        "Bring in trading venues, test them, and report their instructions.",
        Entry("apply", "Bring the venues of a file onto the ledger.", "trading.venue_file:apply"),
        Entry("conformance", "Test a venue's connection, step by step.", "trading.venue_file:conformance"),
        target="oversight.venue:venue_app",
    ),
    _group(
        "offer",
        "Place and take standing offers, and pay through them.",
        Entry("pay", "Pay in another currency, by the cheapest route.", "trading.routes:pay"),
    ),
    _group(
        "board",
        "Negotiate over the counter: requests and quotes.",
        Entry("list", "List the indications and requests to everybody.", "trading.board:board"),
        Entry("negotiations", "List the open postings by a party or to it.", "trading.board:negotiations"),
    ),
    _group("credit", "Manage credit lines, limits and committed positions.", target="trading.credit:app"),
    _group("penalties", "Set and list penalties for settlement fails.", target="trading.penalties:app"),
    _group(
        "obligation",
        "List, pay, set off and write off debts.",
        Entry("list", "List a party's payables and receivables.", "trading.obligations:obligations"),
    ),
    Entry("values", "List a publisher's prices and rates, with corrections.", "trading.values:values"),
)

_PARTY: Final = _group(
    "party",
    "Register parties; see their tasks, income and permissions.",
    Entry("list", "List all parties.", "holdings.directory:parties"),
    Entry("tasks", "List the actions that a party must take, by deadline.", "trading.tasks:tasks"),
    Entry("income", "List announced interest and dividends due to a party.", "holdings.income:income"),
    Entry("investor", "Show an investor's holdings across all registers.", "holdings.positions:investor"),
    Entry("parked", "List scheduled tasks that are parked after a fault.", "operating.parked:parked"),
    _group("permissions", "Set and explain permissions.", target="oversight.permissions:permissions_app"),
    _group(
        "lei",
        "Check and onboard parties by GLEIF's files.",
        Entry("read", "List the records of a GLEIF file.", "oversight.lei:read"),
        Entry("onboard", "Match or register parties; record flags and parents.", "oversight.lei:onboard"),
    ),
    _group("claim", "Issue and revoke identity claims, such as KYC."),
    _group(
        "channel",
        "Order entries for replicated state machines.",
        Entry("list", "List a party's channels.", "holdings.channels:channels"),
        Entry("entries", "List a channel's entries, and verify them.", "holdings.channels:entries"),
    ),
)

_ACCOUNT: Final = _group(
    "account",
    "Open accounts; positions, approvals, freezes and key recovery.",
    Entry("positions", "Show holdings by bucket, with their encumbrances.", "holdings.positions:positions"),
    Entry("compare", "Compare a custodian's positions with the ledger.", "trading.comparing:compare"),
    Entry("follow", "Stream the events of an account.", "holdings.follow:follow"),
    Entry("look-through", "List the beneficial owners of an omnibus holding.", "holdings.positions:look_through"),
    _group(
        "escrow",
        "Hold units for a beneficiary under conditions.",
        Entry("secret", "Show a hash lock's status and revealed secret.", "holdings.escrow:secret"),
    ),
    _group("orders", "Issue, list and appeal regulatory orders.", target="oversight.orders:orders_app"),
    _group(
        "approval",
        "Approve or reject what a colleague has prepared.",
        _group("raw", "The ledger operations behind these commands."),
        target="trading.approvals:app",
    ),
    _group("recovery", "Replace lost or stolen keys.", target="governance.recovery:app"),
)

_ASSET: Final = _group(
    "asset",
    "Define and issue assets; holders and corporate actions.",
    Entry("list", "List all assets.", "holdings.directory:assets"),
    Entry("show", "Show an asset with its governing law and documents.", "holdings.directory:show_asset"),
    Entry("holders", "List the holders of an asset.", "holdings.positions:holders"),
    _group(
        "action",
        "Announce and fund corporate actions.",
        Entry("list", "List the corporate actions of an asset.", "holdings.income:actions"),
        Entry("show", "Show a reorganisation and its elections.", "holdings.reorganisations:show"),
        Entry("outturns", "List what reorganisations would bring a party.", "holdings.reorganisations:outturns"),
    ),
    _group(
        "link",
        "Move units between registers, and reconcile mirrors.",
        Entry("breaks", "List mirrors that disagree with their registers.", "trading.tasks:breaks"),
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
        Entry(
            "subscribe",
            "Subscribe to an offering or a campaign, or bid a price.",
            "holdings.offering_sending:subscribe",
        ),
        Entry("bid", "Bid a yield or a discount rate.", "holdings.offering_sending:bid"),
        Entry("withdraw", "Withdraw a subscription before the cut-off.", "holdings.offering_sending:withdraw"),
        Entry("secret", "Write a secret for a lottery, and print its hash.", "holdings.offering_sending:secret"),
        Entry("reveal", "Reveal a lottery's secret.", "holdings.offering_sending:reveal"),
        Entry("draw", "Repeat a lottery, and compare the winners.", "holdings.offerings:draw"),
    ),
    _group(
        "campaign",
        "Crowdfund by milestones; subscribe under 'offering'.",
        Entry("show", "Show a campaign's money, milestones and votes.", "holdings.offerings:campaign"),
        Entry("report", "Report a milestone, and open the vote.", "holdings.offering_sending:report"),
        Entry("vote", "Vote to release, reject or stop.", "holdings.offering_sending:vote"),
        Entry("leave", "Return securities for your unreleased money.", "holdings.offering_sending:leave"),
    ),
    _group(
        "restrictions",
        "Set, show and lift the transfer restrictions of a share.",
        Entry("show", "Show the restrictions of a share.", "trading.restrictions:terms"),
    ),
    _group(
        "sale",
        "Sell restricted shares: first refusal, tag-along, drag-along.",
        Entry("list", "List the open sales that concern a party.", "trading.restrictions:sales"),
        Entry("show", "Show a sale or a drag-along.", "trading.restrictions:show"),
    ),
    _group(
        "ballot",
        "Call votes of holders, and cast ballots.",
        Entry("cast", "Cast, replace or withdraw a ballot.", "holdings.ballots:cast"),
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
    Entry("records", "List the SAFEs, notes, warrants and vesting shares.", "holdings.cap_table:records"),
    Entry("history", "List every change of a cap table.", "holdings.cap_table:history"),
    Entry("import", "Import a company from an OCF package.", "holdings.cap_table:import_package"),
    Entry("export", "Export a company as an OCF package.", "holdings.cap_table:export_package"),
)

_MONEY: Final = _group(
    "money",
    "Authorise and attest money, and pay across banks.",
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
        _group("raw", "The ledger operations behind these commands."),
    ),
    target="holdings.money:money_app",
)

_REPORT: Final = _group(
    "report",
    "Report trades, fails and exposure; export and query tables.",
    Entry("costs", "Compare a consortium with one registrar and with T+1.", "measurement.costs:costs"),
    Entry("pfmi", "Write a disclosure against the PFMI.", "oversight.pfmi:pfmi"),
    Entry("export", "Export tables as Parquet, CSV or JSON Lines.", "holdings.data:export"),
    Entry("sql", "Query the ledger in SQL.", "holdings.data:sql"),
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
    Entry("certificate", "Write a file that proves a block final.", "proofs.certificate:certificate"),
    _group("light", "Check headers and holdings as a light client.", target="proofs.light:app"),
    target="proofs.proof:app",
)

_NODE: Final = _group(
    "node",
    "Run an institution's node, its explorer and its storage.",
    Entry("drill", "Test a backup, without touching the network.", "operating.drill:drill"),
    Entry("recover", "Recover a validator that lost its disk or vote log.", "operating.recover:recover"),
    Entry("web", "Serve the explorer and the HTTP API.", "operating.web:app"),
    _group("storage", "Show disk use, and prune old blocks.", target="operating.storage:app"),
    Entry("doctor", "Check whether this machine is fit to run nodes.", "operating.doctor:doctor"),
    Entry("version", "Show the versions of the package, its core and Python.", "tree:version"),
    target="operating.node:app",
)

_NETWORK: Final = _group(
    "network",
    "Found and govern a network; inspect blocks and forks.",
    _group("genesis", "Found a network with other institutions.", target="operating.genesis:app"),
    Entry("rulebook", "Print the rules in force, or their history.", "governance.rulebook:rulebook"),
    Entry(
        "definitions", "Propose ISO 20022 and FIX definitions for the rulebook.", "governance.definitions:definitions"
    ),
    _group("proposal", "Change members, validators and rules by vote.", target="governance.proposals:app"),
    _group("validators", "Show and change the validator set.", target="governance.validators:app"),
    _group("rules", "Show and upgrade the rules version.", target="governance.rules:app"),
    _group("readers", "Show and change who may read the ledger.", target="governance.readers:app"),
    Entry("capacity", "Show the block limits, and their reasons.", "governance.capacity:capacity"),
    _group("stake", "Stake native money on block producers.", target="governance.stake:app"),
    _group(
        "delegates",
        "Elect block producers (dpos).",
        Entry("vote", "Vote for a delegate with native money.", "governance.stake:delegate"),
        Entry("unvote", "Withdraw a vote for a delegate.", "governance.stake:undelegate"),
        target="governance.stake:delegates_app",
    ),
    _group("block", "Inspect blocks.", target="holdings.inspect:block_app"),
    _group("fork", "Inspect reorganisations, forks and equivocation.", target="proofs.fork:app"),
    _group("restart", "Restart a network that has lost its quorum.", target="operating.restart:app"),
)

_BENCH: Final = _group(
    "bench",
    "Benchmark, tune and simulate.",
    Entry("size", "How fast, how big, which settings? Start here.", "measurement.bench_size:size"),
    Entry("compare", "Compare two results.", "measurement.compare:bench_compare"),
    Entry("load", "Load a running network, and measure the time to finality.", "measurement.bench_load:load"),
    Entry("merge", "Join the results of several load generators.", "measurement.bench_load:merge"),
    Entry("two-ledgers", "Measure trades across two linked clusters.", "measurement.two_ledgers:speed"),
    Entry("link-faults", "Check those trades while processes are killed.", "measurement.two_ledgers:faults"),
    Entry("tune", "Find the parameters with the lowest latency.", "measurement.tune:tune"),
    _group("sim", "Run nodes in a deterministic simulation.", target="measurement.sim:app"),
    target="measurement.bench:app",
)

_FIX: Final = _group(
    "fix",
    "Connect trading systems through FIX 4.4 and 5.0 SP2.",
    Entry("init", "Write a first configuration of the gateway.", "trading.fix:init"),
    Entry("password", "Hash a session's password for the configuration.", "trading.fix:password"),
    Entry("serve", "Run the gateway: orders, trade capture, allocation and drop copy.", "trading.fix:serve"),
    Entry("reload", "Apply changed clients, passwords and certificates.", "trading.fix:reload"),
    Entry("echo", "Test a FIX engine against the gateway's session layer.", "trading.fix:serve_echo"),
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
    _group("raw", "Low-level forms of the operations."),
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
    _group("raw", "The operations, with bytecode and data in hexadecimal."),
)

_APPLICATION: Final = _group(
    "application",
    "Call and upgrade the network's own Python application.",
    Entry("show", "Show its versions and methods.", "programs.application:show"),
    Entry("call", "Call transactions, and print their values.", "programs.application_calls:call"),
    Entry("result", "Print the values of a transaction's calls.", "programs.application_calls:result"),
    Entry("query", "Print the value of a query.", "programs.application_calls:ask"),
    Entry("events", "List or follow its events.", "programs.application_calls:events"),
    Entry("wake-ups", "List its waiting wake-ups.", "programs.application:wake_ups"),
    Entry("install", "Copy a version to this directory's nodes.", "programs.application:install"),
    Entry("upgrade", "Propose a new version.", "programs.application:upgrade"),
    Entry("python", "Propose its versions of Python.", "programs.application:python"),
)

_CONFIDENTIAL: Final = _group(
    "confidential",
    "Hold and settle with hidden names and amounts.",
    Entry("enter", "Turn free units into notes.", "confidential.wallet:enter"),
    Entry("leave", "Turn notes into free units.", "confidential.wallet:leave"),
    Entry("lodge", "Lodge tickets, to be paid while offline.", "confidential.wallet:lodge"),
    Entry("income", "Show or release coupons that wait.", "confidential.wallet:income"),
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
    _group("raw", "The ledger operations behind these commands."),
)

SECTIONS: Final = {
    "Start here": (
        Entry("demo", "Settle trades on a temporary cluster, and verify the result.", "operating.demo:demo"),
        _CLUSTER,
        Entry("docs", "Read the manual: guides, exit codes and reason codes.", "operating.manual:docs"),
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
        _APPLICATION,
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
        _group("keys", "Create, encrypt, rotate and inspect key files.", target="operating.keys:app"),
        _BENCH,
    ),
}
"""The top-level commands, by section of the help.

The help must fit 40 lines, so a new command usually joins a group.
"""

ROOT: Final = _group("p2pledger", "", *(entry for section in SECTIONS.values() for entry in section))


MAIN_COMMANDS: Final = {"bench": ("size", "load", "finality", "tune", "compare")}
"""The commands with which the help of a large group begins."""

GUESSES: Final = {
    "actions": ("asset action list",),
    "balance": ("holdings",),
    "balances": ("holdings",),
    "account balance": ("holdings", "account positions"),
    "money balance": ("holdings", "money rscoin balance"),
    "status": ("cluster ps", "node status"),
    "cluster status": ("cluster ps",),
    "cluster start": ("cluster up",),
    "cluster stop": ("cluster down",),
    "delegate": ("network delegates vote",),
    "undelegate": ("network delegates unvote",),
    "draft approve": ("draft sign", "account approval approve"),
    "network status": ("node status", "cluster ps"),
    "obligations": ("market obligation list",),
    "tx status": ("tx show",),
}
"""The commands that are suggested for a likely guess, where the nearest spelling would mislead."""

AFTER_REFUSAL: Final = {
    "expired": (
        "Repeat the command, which signs a new transaction. Replace a draft file with a new one, unless a posting "
        "of it has settled ('p2pledger draft list --all')"
    ),
    "duplicate": "It was executed before; 'p2pledger tx show' shows the outcome",
    "key_reused": "It may be paid already: 'p2pledger tx find' shows the first use. Only another one gets a new key",
    "fee_too_low": "Allow more with --max-fee",
    "unauthorised": "Omit --sign, so that all required signers sign. If colleagues must sign too, use --for-approval",
    "insufficient_free": "'p2pledger account positions' shows the free units, and the encumbrances of the rest",
    "unknown_account": "Give the name of a party, or 12 to 64 hexadecimal digits of an account",
    "not_permitted": "'p2pledger party permissions explain' shows every rule that was evaluated",
    "not_accredited": "The depository runs 'p2pledger party accredit', 'asset describe' and 'asset set-status'",
    "stake_needed": (
        "First add a stake a tenth as large as this one on a running node ('p2pledger network stake add'), and wait"
    ),
    "already_booked": (
        "If it is in a draft, sign or decline that draft. If it is a side, the draft's poster imports its "
        "file again. If it is entered, nothing is left to do. Post a further deal with --separate"
    ),
    "ambiguous_affirmation": (
        "Name your booking with --own-reference. If you have none, reject their instruction. For a venue's report "
        "in doubt, give --separate if it is a further trade, or else cancel it. If the firms have cancelled different "
        "reports, both must cancel the same one"
    ),
    "price_unclear": "End each money leg with ',price' or ',charge'; see 'p2pledger docs charges'",
    "not_matched": "'p2pledger instruction show' shows why. For a side that differs from its trade, name the trade",
    "on_hold": (
        "'p2pledger instruction show' shows who put it on hold; 'p2pledger instruction hold --off' releases it"
    ),
    "instruction_closed": (
        "'p2pledger instruction show' shows how it ended. If it was allocated or novated, name one of the open "
        "instructions that it lists under the whole trade"
    ),
    "unknown_instruction": "'p2pledger instruction list' shows them all",
    "irrevocable": "Enter an opposite trade to reverse it; only two regulators can stop it",
    "bad_part": "'p2pledger instruction show' gives the open quantity; both sides need 'instruction allow-partial'",
    "late": "Choose a later settlement date",
    "too_early": "It settles automatically when it is due",
    "stale_attestation": "The attestor must attest the deposits again: 'p2pledger money attest'",
    "above_attestation": "'p2pledger money supply' shows the circulating and the attested amount",
    "short_reserves": "It stays queued unless its payer cancels it; 'p2pledger money supply' shows the reserves",
    "not_in_force": "'p2pledger network rules show' shows the rules in force; a quorum activates later ones",
    "order_stops": "'p2pledger account orders list' shows the orders; an affected party may appeal",
    "market_stopped": "'p2pledger account orders list' shows until when; any party may appeal",
    "last_signature": "'p2pledger draft sign ID WHO' signs and executes it",
    "bad_recovery": "'p2pledger account recovery show' shows the guardians and any pending recovery",
    "second_approver": "Name two parties of role regulator, who both sign",
    "identifier_used": "It was entered before, so do not send it again",
    "terms_differ": (
        "'p2pledger market terms OPERATION FIELD=VALUE' shows the terms that an amendment replaces. Check the present "
        "terms, and repeat the command"
    ),
    "already_done": "Do not pay again: 'p2pledger tx show' shows the first transaction, which the rule names",
    "bad_description": "If the rule names the status, first suspend the asset with 'p2pledger asset set-status'",
    "before_window": "Check with 'p2pledger instruction show' whether it has settled; if not, agree a later trade date",
    "bad_isin": "Check it for a typing error. 'p2pledger captable isin' generates one for a private company",
    "no_share_class": "The issuer makes a security a share class with 'p2pledger captable class'",
    "not_exercisable": "'p2pledger captable grants' shows the exercisable options",
    "above_authorised": "'p2pledger captable show' shows what is left; 'captable class' and 'pool' raise the limits",
    "transfer_restricted": "'p2pledger company restrictions show' shows the terms; 'company sale offer' starts a sale",
    "not_restricted": "A share without restrictions is sold like any security, such as with 'p2pledger tx trade'",
    "wrong_sale_phase": "'p2pledger company sale show' shows who decides now",
    "bad_subscription": "'p2pledger company offering show' shows the lot, the cap and the range of bids",
    "bad_milestone": "'p2pledger company campaign show' shows the milestones, and the SHA-256 hash of each report",
    "bad_ballot": "Vote for, against, abstain or for a candidate; 'p2pledger company ballot ballots' shows your votes",
    "unknown_channel": "'p2pledger party channel list OWNER' shows the channels and their writers",
    "bad_election": "'p2pledger asset action show' shows the asset and the options",
    "venue_off": "The asset's depository enables a venue with 'p2pledger market venue enable'",
    "book_closed": "'p2pledger book show' shows the book's phase",
    "off_limits": "'p2pledger book show' shows the price limits",
    "not_filled": "'p2pledger book show' shows the depth; --ioc takes a partial fill",
    "trading_order_ended": "'p2pledger book order' shows how it ended",
    "retired": "Nothing can change it any more; 'p2pledger proof record' shows how it ended",
}
"""The hint that is printed after a refusal, by reason. For other reasons it points to the operation's reference."""

AFTER_USED_IDENTIFIER: Final = {
    "instruct": (
        "It was entered before, so do not send it again. 'p2pledger instruction correct' changes an unmatched "
        "instruction. Only a further trade, or one that replaces a cancelled side, gets a new --own-reference or "
        "--reference"
    ),
    "enter_trading_order": "It was entered before, so do not send it again. A further order needs a new --reference",
    "publish_value": "'p2pledger market correct-value' changes a published value",
}
"""The hint for ``identifier_used``, by operation.

No hint advises a new salt, because the same business would then be entered twice.
"""

AFTER_OLD_PRICE: Final = "Its price includes a dividend or coupon that the buyer may not get. Agree new terms"
"""The hint for ``late`` if an ex-date has outdated a price."""

ABOUT_TASKS: Final = {
    "cover": "an instruction that is not covered in time is retried on each business day, until the date shown",
    "cast_ballot": (
        "'p2pledger company ballot show ID' shows a vote; 'company ballot cast WHO ID CHOICE' casts a ballot"
    ),
    "subscribe": "'p2pledger company offering show ID' shows an offering; 'subscribe' or 'bid' takes part",
    "fund_action": "'p2pledger asset action fund --action ID --money ASSET --amount AMOUNT' pays in",
    "appeal_order": "'p2pledger account orders appeal --order ID --by WHO --document HASH' appeals",
    "attest": "'p2pledger money attest' renews an attestation",
    "review_draft review_request": "a failed draft or request is listed until three days after its deadline",
    "withdraw_subscription reveal_secret": (
        "'p2pledger company offering show ID' shows an offering; 'withdraw' and 'reveal' are in the same group"
    ),
    "report_milestone vote_in_campaign leave_campaign": (
        "'p2pledger company campaign show ID' shows a campaign; 'report', 'vote' and 'leave' are in that group"
    ),
    "approve_request": "'p2pledger account approval show ID' shows a request; 'approve' or 'reject' answers it",
    "sign_draft": "'p2pledger draft show ID' shows a draft; 'draft sign ID WHO' or 'draft decline ID WHO' answers it",
    "send_quote accept_quote": "'p2pledger market board quote', 'accept' or 'decline' answers a request or a quote",
    "take_offer": "'p2pledger market offer take --offer ID --by WHO --lots N' takes an offer; it needs no answer",
    "withdraw_posting": "'p2pledger market board withdraw' withdraws a quote",
    "elect": "'p2pledger asset action elect' chooses an option; 'asset action show ID' lists them",
    "accept_sale approve_sale exercise_first_refusal tag_along consent_to_drag": (
        "'p2pledger company sale show ID' shows a sale, and the commands that answer it"
    ),
    "resume_book": "'p2pledger book resume ID' resumes a book; 'book phase ID delisted' delists it",
    "check_recovery": "'p2pledger account recovery show ID' shows the new keys or guardians",
    "retry_task": (
        "'p2pledger party parked WHO' lists the parked tasks, and 'p2pledger party retry-task' runs one again"
    ),
    "correct_instruction": (
        "'p2pledger instruction show ID' says why it waits, and 'instruction breaks WHO' shows both sides of a break; "
        "'instruction correct' changes yours"
    ),
    "cancel": "'p2pledger instruction cancel' cancels; 'instruction keep' refuses the other firm's request to cancel",
    "compare": (
        "'instruction affirm --own-reference' names your booking; without one, 'instruction cancel' rejects. "
        "For a venue's report, give its identifier and the task's account to 'instruction cancel' or "
        "'instruction affirm --separate --legs D'; 'instruction show ID' has the digest D"
    ),
    "affirm": "'p2pledger instruction show ID' has the digest for 'instruction affirm --legs D --own-reference R'",
}
"""The hint that is printed below a list of tasks, by the kind of task that it explains."""


@cache
def _operations() -> dict[str, list[tuple[Entry, str]]]:
    """Return the operations' commands by group path, each with the name of the command listed before it."""
    from p2pledger.primitives.chain.transactions import all_operations
    from p2pledger.primitives.schema.schemas import operation_name

    groups: dict[str, list[tuple[Entry, str]]] = {}
    for _, kind in sorted(all_operations().items()):
        (path, _, name), operation = kind.command.path.rpartition(" "), operation_name(kind)
        group = groups.setdefault(path, [])
        previous = group[-1][0].name if group else ""
        after = previous if kind.command.after is None else kind.command.after
        group.append((Entry(name, kind.command.summary, operation=operation), after))
    return groups


def members_of(group: Entry, path: str) -> Iterator[Entry]:
    """Yield the members of the group at this path, and among them its operations. This imports all operations."""

    def following(name: str) -> Iterator[Entry]:
        for entry, after in reversed(_operations().get(path, [])):
            if after == name:
                yield entry
                yield from following(entry.name)

    yield from following("")
    for entry in group.members or ():
        yield entry
        yield from following(entry.name)


def entries_below(group: Entry = ROOT, path: str = "", *, operations: bool = True) -> Iterator[tuple[str, Entry]]:
    """Yield every entry below the group at this path, each with its whole path."""
    for entry in members_of(group, path) if operations else group.members or ():
        yield (below := f"{path} {entry.name}".lstrip()), entry
        yield from entries_below(entry, below, operations=operations)

"""Keeps the import paths of released versions working.

An old path gives the same object as the present one. It is resolved at its first use, so it causes no import cycle.

* ``MODULES`` lists the modules that moved. ``install`` adds the import hook for them.
* ``NAMES`` lists single names that left a module.

A module that lost a name, or a package that lost a module, needs one line for access by attribute::

    __getattr__ = moved_names(__name__)

No new module or package may take an old path: the hook would hide it. The package itself uses present paths only.
``tests/test_moved.py`` checks all of this.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import MappingProxyType, ModuleType
from typing import Final

__all__ = ["MODULES", "NAMES", "install", "moved_names"]

_BY_PACKAGE: Final = {
    "p2pledger.api": {
        "past": "api.transaction_lookup",
        "questions": "api.queries",
    },
    "p2pledger.bench": {
        "again": "bench.rerun",
        "functions": "bench.custom_workload",
        "settling": "bench.settlement_run",
        "spreading": "bench.gossip_run",
    },
    "p2pledger.bench.capacity": {
        "binding": "bench.capacity.bottleneck",
        "by_luck": "bench.capacity.lottery_search",
        "by_turn": "bench.capacity.rotation_search",
    },
    "p2pledger.cli": {
        "agreements": "cli.trading.agreements",
        "audit": "verification.stores",
        "audit_rules": "cli.oversight.audit_rules",
        "auditing": "cli.oversight.auditing",
        "bench": "cli.measurement.bench",
        "capacity": "cli.governance.capacity",
        "certificate": "cli.proofs.certificate",
        "cluster": "cli.operating.cluster",
        "contents": "api.block_contents",
        "contract": "cli.trading.contract_files",
        "credit": "cli.trading.credit",
        "data": "cli.holdings.data",
        "demo": "cli.operating.demo",
        "divergence": "verification.divergence",
        "drafting": "cli.shared.draft_output",
        "drafts": "cli.trading.drafts",
        "faults": "cli.operating.faults",
        "follow": "cli.holdings.follow",
        "fork": "cli.proofs.fork",
        "founding": "cli.operating.genesis",
        "income": "cli.holdings.income",
        "inspect": "cli.holdings.inspect",
        "instructions": "cli.trading.instructions",
        "keys": "cli.operating.keys",
        "light": "cli.proofs.light",
        "liquidity": "cli.shared.liquidity_table",
        "market": "cli.trading.market",
        "measuring": "cli.measurement.bench_options",
        "messages": "cli.trading.messages",
        "money": "cli.holdings.money",
        "names": "cli.shared.names",
        "netting": "cli.trading.netting",
        "node": "cli.operating.node",
        "orders": "cli.oversight.orders",
        "penalties": "cli.trading.penalties",
        "permissions": "cli.oversight.permissions",
        "positions": "cli.holdings.positions",
        "posted": "cli.trading.posted_drafts",
        "proof": "cli.proofs.proof",
        "proposal_text": "cli.governance.proposal_text",
        "proposals": "cli.governance.proposals",
        "readers": "cli.governance.readers",
        "recovery": "cli.governance.recovery",
        "region_loss": "verification.region_loss",
        "repo": "cli.trading.repo",
        "reporting": "cli.shared.report_options",
        "reports": "cli.oversight.reports",
        "rulebook": "cli.governance.rulebook",
        "rules": "cli.governance.rules",
        "selecting": "cli.shared.index_options",
        "sending": "cli.shared.sending",
        "sim": "cli.measurement.sim",
        "snapshots": "cli.operating.snapshots",
        "stake": "cli.governance.stake",
        "statement": "cli.holdings.statement",
        "storage": "cli.operating.storage",
        "tasks": "cli.trading.tasks",
        "trail": "cli.oversight.trail",
        "transactions": "cli.trading.transactions",
        "validators": "cli.governance.validators",
        "venue": "cli.oversight.venue",
        "verify": "cli.proofs.verify",
        "verify_export": "cli.proofs.verify_export",
        "views": "cli.shared.views",
        "walk": "verification.walk",
        "web": "cli.operating.web",
    },
    "p2pledger.cluster": {
        "continuing": "cluster.resume",
        "reaching": "cluster.node_selection",
        "worlds": "cluster.checkpoints",
    },
    "p2pledger.consensus": {
        "standing": "consensus.eligibility",
    },
    "p2pledger.consensus.simplex": {
        "early": "consensus.simplex.next_epoch",
        "pace": "consensus.simplex.timeouts",
    },
    "p2pledger.ledger": {
        "elastic": "ledger.market.features.validators.elastic",
        "native_rules": "ledger.market.features.validators.staking",
        "operations": "ledger.market.catalogue",
        "seat_rules": "ledger.market.features.validators.seats",
    },
    "p2pledger.ledger.market": {
        "buckets": "ledger.market.holdings.buckets",
        "calendars": "ledger.market.conditions.calendars",
        "claims": "ledger.market.conditions.claims",
        "custody": "ledger.market.conditions.custody",
        "due": "ledger.market.holdings.due",
        "escrow": "ledger.market.features.escrow.rules",
        "flags": "ledger.market.holdings.flags",
        "governance": "ledger.market.features.governance",
        "guards": "ledger.market.move",
        "holders": "ledger.market.conditions.holders",
        "instructions": "ledger.market.features.settlement.rows",
        "instruments": "ledger.market.conditions.instruments",
        "links": "ledger.market.features.links.rules",
        "listing": "ledger.market.features.instruments.listing",
        "lookalikes": "ledger.market.conditions.lookalikes",
        "matching": "ledger.market.features.settlement.matching",
        "mirrors": "ledger.market.features.instruments.mirrors",
        "money": "ledger.market.conditions.money",
        "movement": "ledger.market.holdings.movement",
        "offers": "ledger.market.features.offers.rules",
        "omnibus": "ledger.market.conditions.omnibus",
        "order_checks": "ledger.market.features.orders.invariants",
        "order_guard": "ledger.market.conditions.order_guard",
        "order_rules": "ledger.market.features.orders.rules",
        "orders": "ledger.market.conditions.orders",
        "parties": "ledger.market.conditions.parties",
        "payments": "ledger.market.features.payments.rules",
        "permissions": "ledger.market.conditions.permissions",
        "powers": "ledger.market.conditions.powers",
        "registration": "ledger.market.features.parties.registration",
        "rulebook": "ledger.market.conditions.rulebook",
        "settlement": "ledger.market.features.settlement.settling",
        "takings": "ledger.market.features.orders.seizure",
        "venues": "ledger.market.conditions.venues",
        "views": "ledger.market.overview.views",
    },
    "p2pledger.ledger.market.conditions": {
        "calendar_rules": "ledger.market.features.calendars.rules",
        "fail_rules": "ledger.market.features.settlement.fails.settings",
        "listing": "ledger.market.features.instruments.listing",
        "mirrors": "ledger.market.features.instruments.mirrors",
        "registration": "ledger.market.features.parties.registration",
    },
    "p2pledger.ledger.market.dealings": {
        "agenda": "ledger.market.agenda",
        "agreement": "ledger.market.features.settlement.agreement",
        "bonds": "ledger.market.features.corporate_actions.bonds",
        "closures": "ledger.market.features.settlement.closures",
        "commitments": "ledger.market.features.settlement.credit.commitments",
        "contract_rules": "ledger.market.features.contracts.rules",
        "contract_terms": "ledger.market.features.contracts.terms",
        "contracts": "ledger.market.features.contracts.execution",
        "credit": "ledger.market.features.settlement.credit.usage",
        "credit_rules": "ledger.market.features.settlement.credit.rules",
        "drafts": "ledger.market.features.drafts.rules",
        "encumbrancers": "ledger.market.catalogue",
        "escrow": "ledger.market.features.escrow.rules",
        "fails": "ledger.market.features.settlement.fails",
        "instruction_rules": "ledger.market.features.settlement.instruction_rules",
        "instructions": "ledger.market.features.settlement.rows",
        "links": "ledger.market.features.links.rules",
        "margin": "ledger.market.features.contracts.margin",
        "market_claims": "ledger.market.features.settlement.market_claims",
        "matching": "ledger.market.features.settlement.matching",
        "netting": "ledger.market.features.netting",
        "offers": "ledger.market.features.offers.rules",
        "order_rules": "ledger.market.features.orders.rules",
        "payments": "ledger.market.features.payments.rules",
        "porting": "ledger.market.features.recovery.porting",
        "recovery": "ledger.market.features.recovery.rules",
        "redemption": "ledger.market.features.corporate_actions.redemption",
        "repo": "ledger.market.features.repo",
        "servicing": "ledger.market.features.corporate_actions.servicing",
        "settlement": "ledger.market.features.settlement.settling",
        "takings": "ledger.market.features.orders.seizure",
    },
    "p2pledger.ledger.market.dealings.fails": {
        "collection": "ledger.market.features.settlement.fails.collection",
        "parts": "ledger.market.features.settlement.fails.parts",
        "penalties": "ledger.market.features.settlement.fails.penalties",
        "penalty_rows": "ledger.market.features.settlement.fails.penalty_rows",
        "rules": "ledger.market.features.settlement.fails.rules",
    },
    "p2pledger.ledger.market.dealings.netting": {
        "admission": "ledger.market.features.netting.admission",
        "closing": "ledger.market.features.netting.closing",
        "cover": "ledger.market.features.netting.cover",
        "cycles": "ledger.market.features.netting.cycles",
        "defaults": "ledger.market.features.netting.defaults",
        "novation": "ledger.market.features.netting.novation",
        "removal": "ledger.market.features.netting.removal",
        "rules": "ledger.market.features.netting.rules",
    },
    "p2pledger.ledger.market.dealings.repo": {
        "checks": "ledger.market.features.repo.checks",
        "close_out": "ledger.market.features.repo.close_out",
        "cover": "ledger.market.features.repo.cover",
        "deadlines": "ledger.market.features.repo.deadlines",
        "delivery": "ledger.market.features.repo.delivery",
        "events": "ledger.market.features.repo.events",
        "income": "ledger.market.features.repo.income",
        "legs": "ledger.market.features.repo.legs",
        "margin": "ledger.market.features.repo.margin",
        "opening": "ledger.market.features.repo.opening",
        "rows": "ledger.market.features.repo.rows",
    },
    "p2pledger.ledger.market.governance": {
        "changes": "ledger.market.features.governance.changes",
        "count": "ledger.market.features.governance.count",
        "members": "ledger.market.features.governance.members",
        "progress": "ledger.market.features.governance.progress",
        "rows": "ledger.market.features.governance.rows",
        "rules": "ledger.market.features.governance.rules",
        "seats": "ledger.market.features.governance.seats",
    },
    "p2pledger.ledger.market.reading": {
        "authority": "ledger.market.features.orders.views",
        "breaks": "ledger.market.features.instruments.views",
        "capacity": "ledger.market.features.validators.capacity_view",
        "checks": "ledger.market.features.orders.invariants",
        "contracts": "ledger.market.features.contracts.views",
        "credit": "ledger.market.features.settlement.credit.views",
        "directory": "ledger.market.overview.directory",
        "drafts": "ledger.market.features.drafts.views",
        "evidence": "ledger.market.features.validators.evidence_view",
        "fails": "ledger.market.features.settlement.fails.views",
        "holdings": "ledger.market.overview.holdings",
        "income": "ledger.market.features.corporate_actions.views",
        "instructions": "ledger.market.features.settlement.views",
        "money_supply": "ledger.market.features.payments.views",
        "netting": "ledger.market.features.netting.views",
        "proposals": "ledger.market.features.governance.views",
        "reasons": "ledger.market.features.settlement.reasons",
        "recovery": "ledger.market.features.recovery.views",
        "repos": "ledger.market.features.repo.views",
        "rulebook": "ledger.market.features.governance.rulebook_view",
        "settled": "ledger.market.overview.settled",
        "shortages": "ledger.market.overview.shortages",
        "tasks": "ledger.market.overview.tasks",
        "views": "ledger.market.overview.views",
    },
    "p2pledger.load": {
        "alarm": "load.timer",
        "readings": "load.cluster_queries",
    },
    "p2pledger.network": {
        "allowance": "network.rate_limits",
        "conduct": "network.peer_scores",
        "talk": "network.block_exchange",
        "tls": "network.transport.tls",
    },
    "p2pledger.node": {
        "cutting": "node.batch_packing",
        "desk": "node.submissions",
        "makers": "node.batch_makers",
        "reports": "node.evidence_reports",
        "room": "node.flow_control",
        "standing": "node.eligibility",
        "turns": "node.validator_proofs",
    },
    "p2pledger.primitives": {
        "amounts": "primitives.text.amounts",
        "answers": "primitives.responses.queries",
        "blocks": "primitives.chain.blocks",
        "capacity": "primitives.chain.capacity",
        "changes": "primitives.market.changes",
        "credit_statements": "primitives.responses.credit",
        "dates": "primitives.text.dates",
        "evidence": "primitives.chain.evidence",
        "evidence_statements": "primitives.responses.evidence",
        "fail_statements": "primitives.responses.fails",
        "field_texts": "primitives.notation.values",
        "field_types": "primitives.schema.field_types",
        "field_words": "primitives.notation.descriptions",
        "fields": "primitives.schema.fields",
        "forms": "primitives.schema.forms",
        "forms_text": "primitives.notation.operations",
        "genesis": "primitives.chain.genesis",
        "governance_statements": "primitives.responses.governance",
        "history": "primitives.responses.history",
        "key_statements": "primitives.responses.keys",
        "making": "primitives.frozen_records",
        "messages": "primitives.chain.messages",
        "netting_statements": "primitives.responses.netting",
        "parameters": "primitives.chain.parameters",
        "rates": "primitives.text.rates",
        "records": "primitives.chain.records",
        "repo_statements": "primitives.responses.repos",
        "rules": "primitives.chain.activation",
        "saved_tables": "primitives.text.saved_tables",
        "saved_text": "primitives.text.saved_text",
        "shown": "primitives.text.display",
        "statements": "primitives.responses.views",
        "storage_answers": "primitives.responses.storage",
        "transactions": "primitives.chain.transactions",
        "typed_text": "primitives.text.typed_text",
        "typed_times": "primitives.text.typed_times",
        "validators": "primitives.chain.validators",
        "votes": "primitives.chain.votes",
        "work": "primitives.chain.work",
    },
    "p2pledger.server": {
        "attendant": "server.operator_services",
        "exchange": "server.validator_queries",
        "orders": "server.control_pipe",
        "original": "server.restore_detection",
    },
    "p2pledger.server.index": {
        "beside": "server.index.launcher",
    },
    "p2pledger.sim": {
        "chance": "sim.random_streams",
        "plants": "sim.injected_faults",
        "villains": "sim.byzantine",
    },
    "p2pledger.sim.villains": {
        "base": "sim.byzantine.base",
        "equivocator": "sim.byzantine.equivocator",
        "forgers": "sim.byzantine.forgers",
        "producers": "sim.byzantine.producers",
        "refusers": "sim.byzantine.omissions",
    },
    "p2pledger.storage": {
        "finals": "storage.final_blocks",
        "group": "storage.group_commit",
    },
    "p2pledger.web": {
        "names": "reports.known_names",
        "beside": "web.launcher",
        "desk": "web.node_session",
        "errands": "web.services",
        "look": "web.read_context",
        "shelf": "web.node_files",
        "tray": "web.draft_store",
        "turns": "web.validator_proofs",
    },
}
"""Old package -> {old module in it -> its present path below p2pledger}."""

MODULES: Final[Mapping[str, str]] = MappingProxyType(
    {f"{package}.{old}": f"p2pledger.{new}" for package, moved in _BY_PACKAGE.items() for old, new in moved.items()}
)
"""Old module -> present module."""

_DISSOLVED: Final = frozenset({"p2pledger.ledger.market.dealings"})
"""Packages whose modules went to several places. Each imports as an empty package."""

NAMES: Final[Mapping[str, Mapping[str, str]]] = MappingProxyType(
    {
        "p2pledger.cli.governance.validators": {"validator_sets": "p2pledger.cluster.validator_sets:validator_sets"},
        "p2pledger.cli.trading.market": {"object_of": "p2pledger.api.outcomes:object_of"},
        "p2pledger.cli.proofs.certificate": {"export_finality": "p2pledger.verification.finality:export_finality"},
        "p2pledger.cli.proofs.verify": {"doctor": "p2pledger.cli.operating.doctor:doctor"},
        "p2pledger.cli.shared.views": {
            "instruction_app": "p2pledger.cli.trading.instructions:instruction_app",
            "investor": "p2pledger.cli.holdings.positions:investor",
            "look_through": "p2pledger.cli.holdings.positions:look_through",
            "money_app": "p2pledger.cli.holdings.money:money_app",
            "orders_app": "p2pledger.cli.oversight.orders:orders_app",
            "permissions_app": "p2pledger.cli.oversight.permissions:permissions_app",
            "positions": "p2pledger.cli.holdings.positions:positions",
            "tasks": "p2pledger.cli.trading.tasks:tasks",
            "venue_app": "p2pledger.cli.oversight.venue:venue_app",
        },
        "p2pledger.cluster.supervisor": {
            "request": "p2pledger.cluster.control:request",
            "running_state": "p2pledger.cluster.control:running_state",
        },
        "p2pledger.ledger.market.conditions.calendars": {
            "RULES": "p2pledger.ledger.market.features.calendars.rules:RULES"
        },
        "p2pledger.ledger.market.conditions.money": {
            "BankLine": "p2pledger.ledger.market.features.payments.views:BankLine",
            "RULES": "p2pledger.ledger.market.features.payments.money:RULES",
            "SupplyOfMoney": "p2pledger.ledger.market.features.payments.views:SupplyOfMoney",
            "supply_of_money": "p2pledger.ledger.market.features.payments.views:supply_of_money",
        },
        "p2pledger.ledger.market.conditions.orders": {
            "Held": "p2pledger.ledger.market.conditions.held:Held",
            "holds_on": "p2pledger.ledger.market.conditions.held:holds_on",
        },
        "p2pledger.ledger.market.features.settlement.rows": {
            "RULES": "p2pledger.ledger.market.features.settlement.instruction_rules:RULES",
            "close": "p2pledger.ledger.market.features.settlement.agreement:close",
            "expire_instruction": "p2pledger.ledger.market.features.settlement.agreement:expire_instruction",
            "same_party": "p2pledger.ledger.market.conditions.parties:same_party",
        },
        "p2pledger.ledger.market.conditions.claims": {"RULES": "p2pledger.ledger.market.features.parties.claims:RULES"},
        "p2pledger.ledger.market.conditions.holders": {
            "RULES": "p2pledger.ledger.market.features.instruments.holder_rules:RULES"
        },
        "p2pledger.ledger.market.conditions.omnibus": {
            "RULES": "p2pledger.ledger.market.features.parties.omnibus:RULES"
        },
        "p2pledger.ledger.market.conditions.permissions": {
            "RULES": "p2pledger.ledger.market.features.parties.permissions:RULES"
        },
        "p2pledger.ledger.market.features.netting.views": {
            "is_funded_net": "p2pledger.ledger.market.features.settlement.shortfalls:is_funded_net"
        },
        "p2pledger.ledger.market.features.orders.invariants": {
            "check_escrows": "p2pledger.ledger.market.features.escrow.invariants:check_escrows"
        },
        "p2pledger.ledger.market.overview.shortages": {
            "given_by": "p2pledger.ledger.market.features.settlement.shortfalls:given_by",
            "needed_free": "p2pledger.ledger.market.features.settlement.shortfalls:needed_free",
            "short_of_legs": "p2pledger.ledger.market.features.settlement.shortfalls:short_of_legs",
            "lacks_text": "p2pledger.ledger.market.reading.shortfalls:lacks_text",
        },
        "p2pledger.ledger.market.reading.readers": {"VIEWS": "p2pledger.ledger.market.overview.views:AUDIENCES"},
        "p2pledger.ledger.market.holdings.movement": {"move": "p2pledger.ledger.market.move:move"},
        "p2pledger.ledger.rule": {"Place": "p2pledger.ledger.rule:BlockContext"},
        "p2pledger.server.__main__": {"main": "p2pledger.server.process:main"},
        # What a compiled core asks for that was built when the reference was one file.
        "p2pledger._reference": {
            f"_{name}": f"p2pledger._reference.arguments:{name}"
            for name in (
                "as_index",
                "as_search",
                "as_uint64",
                "as_width",
                "check_int",
                "check_limits",
                "flatten_proof",
            )
        },
    }
)
"""module -> {name that it had -> "module:name" where that is now}"""


class _MovedModules:
    """Finder and loader for the old paths. Its base classes are left out, since importlib.abc is slow to import."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname not in MODULES and fullname not in _DISSOLVED:
            return None
        return ModuleSpec(fullname, self, is_package=fullname in _DISSOLVED)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Asks for an ordinary empty module."""

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        if name in _DISSOLVED:
            vars(module)["__getattr__"] = moved_names(name)
        else:
            # The import returns this entry, so both paths give one module, and the empty one is dropped.
            sys.modules[name] = import_module(MODULES[name])


def install() -> None:
    """Makes the old paths of ``MODULES`` importable. Called once, by the package root."""
    if not any(isinstance(finder, _MovedModules) for finder in sys.meta_path):
        # First, or Python would find the files of a moved package and load them again under their old names.
        sys.meta_path.insert(0, _MovedModules())


def moved_names(module: str) -> Callable[[str], object]:
    """Returns the ``__getattr__`` of a module that has lost names, or of a package that has lost modules."""
    homes = NAMES.get(module, {})

    def find(name: str) -> object:
        if name in homes:
            home, _, now_called = homes[name].partition(":")
            return getattr(import_module(home), now_called)
        # A package that moved itself is listed under its old path.
        for package in (module, *(old for old in _BY_PACKAGE if MODULES.get(old) == module)):
            if (old := f"{package}.{name}") in MODULES or old in _DISSOLVED:
                return import_module(old)
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find

"""Keeps the import paths and ``python -m`` entry points of released versions working.

An old path gives the same object as the present one. It is resolved at its first use, so it causes no import cycle.

* ``MODULES`` lists the modules and packages that moved. A package takes its modules along, except those with an entry
  of their own. ``install`` adds the import hook for them.
* ``NAMES`` lists single names that left a module.

A module that lost a name, or a package that lost a module, needs one line for access by attribute::

    __getattr__ = moved_names(__name__)

No new module or package may take an old path: the hook would hide it. The package itself uses present paths only.
``tests/test_moved.py`` checks all of this. Type checkers do not run the hook, so ``p2pledger-stubs/`` shows them the
old paths that the manual has used.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import CodeType, MappingProxyType, ModuleType
from typing import Final

__all__ = ["MODULES", "NAMES", "install", "moved_names", "present_path"]

_BY_PACKAGE: Final = {
    "p2pledger": {
        "api": "client.api",
        "bench": "lab.bench",
        "book_replay": "lab.book_replay",
        "confidential": "client.confidential",
        "consensus": "engine.consensus",
        "contracts": "market.contracts",
        "data": "oversight.data",
        "demo": "lab.demo",
        "fix": "services.fix",
        "importing": "services.importing",
        "iso20022": "services.iso20022",
        "ledger": "engine.ledger",
        "light": "client.light",
        "load": "lab.load",
        "network": "engine.network",
        "node": "engine.node",
        "ocf": "services.ocf",
        "pfmi": "oversight.pfmi",
        "programs": "client.programs",
        "relay": "services.relay",
        "reports": "oversight.reports",
        "rscoin": "services.rscoin",
        "scenarios": "lab.scenarios",
        "server": "engine.server",
        "signers": "engine.signers",
        "sim": "lab.sim",
        "storage": "engine.storage",
        "venues": "services.venues",
        "verification": "oversight.verification",
        "web": "services.web",
    },
    "p2pledger.api": {
        "arguments": "engine.rpc.arguments",
        "background": "engine.rpc.background",
        "connection": "engine.rpc.connection",
        "failover": "engine.rpc.failover",
        "past": "client.api.transaction_lookup",
        "questions": "client.api.queries",
        "staleness": "engine.rpc.staleness",
    },
    "p2pledger.bench": {
        "again": "lab.bench.rerun",
        "functions": "lab.bench.custom_workload",
        "settling": "lab.bench.settlement_run",
        "spreading": "lab.bench.gossip_run",
    },
    "p2pledger.bench.capacity": {
        "binding": "lab.bench.capacity.bottleneck",
        "by_luck": "lab.bench.capacity.lottery_search",
        "by_turn": "lab.bench.capacity.rotation_search",
    },
    "p2pledger.cli": {
        "agreements": "cli.trading.agreements",
        "audit": "oversight.verification.stores",
        "audit_rules": "cli.oversight.audit_rules",
        "auditing": "cli.oversight.auditing",
        "bench": "cli.measurement.bench",
        "capacity": "cli.governance.capacity",
        "certificate": "cli.proofs.certificate",
        "cluster": "cli.operating.cluster",
        "contents": "client.api.block_contents",
        "contract": "cli.trading.contract_files",
        "credit": "cli.trading.credit",
        "data": "cli.holdings.data",
        "demo": "cli.operating.demo",
        "divergence": "oversight.verification.divergence",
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
        "region_loss": "oversight.verification.region_loss",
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
        "walk": "oversight.verification.walk",
        "web": "cli.operating.web",
    },
    "p2pledger.cluster": {
        "cards": "client.access.cards",
        "connecting": "client.access.connecting",
        "consortium": "client.access.consortium",
        "continuing": "cluster.resume",
        "control": "client.access.control",
        "development": "client.access.development",
        "directory": "client.access.directory",
        "founding": "client.access.founding",
        "institution": "client.access.institution",
        "keyfiles": "client.access.keyfiles",
        "known_nodes": "client.access.known_nodes",
        "network_file": "client.access.network_file",
        "node_selection": "client.access.node_selection",
        "reaching": "client.access.node_selection",
        "remote": "client.access.remote",
        "worlds": "cluster.checkpoints",
    },
    "p2pledger.confidential": {
        "keeper": "services.keeper",
    },
    "p2pledger.consensus": {
        "standing": "engine.consensus.eligibility",
    },
    "p2pledger.consensus.simplex": {
        "early": "engine.consensus.simplex.next_epoch",
        "pace": "engine.consensus.simplex.timeouts",
    },
    "p2pledger.ledger": {
        "causes": "market.history.causes",
        "containment": "market.containment",
        "elastic": "market.features.validators.elastic",
        "genesis_state": "market.execution.genesis_state",
        "execution_streams": "market.history.execution_streams",
        "history": "market.history.by_account",
        "holding_proof": "market.proofs.holding_proof",
        "market": "market",
        "marks": "market.history.marks",
        "native_rules": "market.features.validators.staking",
        "operations": "market.catalogue",
        "program_streams": "market.history.program_streams",
        "record_proof": "market.proofs.record_proof",
        "report": "market.history.report",
        "restarts": "market.execution.restarts",
        "seat_rules": "market.features.validators.seats",
        "subtrees": "market.history.subtrees",
        "surcharges": "market.execution.surcharges",
        "transition": "market.execution.transition",
    },
    "p2pledger.ledger.market": {
        "buckets": "market.holdings.buckets",
        "calendars": "market.conditions.calendars",
        "claims": "market.conditions.claims",
        "custody": "market.conditions.custody",
        "due": "market.holdings.due",
        "escrow": "market.features.escrow.rules",
        "flags": "market.holdings.flags",
        "governance": "market.features.governance",
        "guards": "market.move",
        "holders": "market.conditions.holders",
        "instructions": "market.features.settlement.rows",
        "instruments": "market.conditions.instruments",
        "links": "market.features.links.rules",
        "listing": "market.features.instruments.listing",
        "lookalikes": "market.conditions.lookalikes",
        "matching": "market.features.settlement.matching",
        "mirrors": "market.features.instruments.mirrors",
        "money": "market.conditions.money",
        "movement": "market.holdings.movement",
        "offers": "market.features.offers.rules",
        "omnibus": "market.conditions.omnibus",
        "order_checks": "market.features.orders.invariants",
        "order_guard": "market.conditions.order_guard",
        "order_rules": "market.features.orders.rules",
        "orders": "market.conditions.orders",
        "parties": "market.conditions.parties",
        "payments": "market.features.payments.rules",
        "permissions": "market.conditions.permissions",
        "powers": "market.conditions.powers",
        "registration": "market.features.parties.registration",
        "rulebook": "market.conditions.rulebook",
        "settlement": "market.features.settlement.settling",
        "takings": "market.features.orders.seizure",
        "venues": "market.conditions.venues",
        "views": "market.overview.views",
    },
    "p2pledger.ledger.market.conditions": {
        "calendar_rules": "market.features.calendars.rules",
        "fail_rules": "market.features.settlement.fails.settings",
        "listing": "market.features.instruments.listing",
        "mirrors": "market.features.instruments.mirrors",
        "registration": "market.features.parties.registration",
    },
    "p2pledger.ledger.market.dealings": {
        "agenda": "market.agenda",
        "agreement": "market.features.settlement.agreement",
        "bonds": "market.features.corporate_actions.bonds",
        "closures": "market.features.settlement.closures",
        "commitments": "market.features.settlement.credit.commitments",
        "contract_rules": "market.features.contracts.rules",
        "contract_terms": "market.features.contracts.terms",
        "contracts": "market.features.contracts.execution",
        "credit": "market.features.settlement.credit.usage",
        "credit_rules": "market.features.settlement.credit.rules",
        "drafts": "market.features.drafts.rules",
        "encumbrancers": "market.catalogue",
        "escrow": "market.features.escrow.rules",
        "fails": "market.features.settlement.fails",
        "instruction_rules": "market.features.settlement.instruction_rules",
        "instructions": "market.features.settlement.rows",
        "links": "market.features.links.rules",
        "margin": "market.features.contracts.margin",
        "market_claims": "market.features.settlement.market_claims",
        "matching": "market.features.settlement.matching",
        "netting": "market.features.netting",
        "offers": "market.features.offers.rules",
        "order_rules": "market.features.orders.rules",
        "payments": "market.features.payments.rules",
        "porting": "market.features.recovery.porting",
        "recovery": "market.features.recovery.rules",
        "redemption": "market.features.corporate_actions.redemption",
        "repo": "market.features.repo",
        "servicing": "market.features.corporate_actions.servicing",
        "settlement": "market.features.settlement.settling",
        "takings": "market.features.orders.seizure",
    },
    "p2pledger.ledger.market.reading": {
        "authority": "market.features.orders.views",
        "breaks": "market.features.instruments.views",
        "capacity": "market.features.validators.capacity_view",
        "checks": "market.features.orders.invariants",
        "contracts": "market.features.contracts.views",
        "credit": "market.features.settlement.credit.views",
        "directory": "market.overview.directory",
        "drafts": "market.features.drafts.views",
        "evidence": "market.features.validators.evidence_view",
        "fails": "market.features.settlement.fails.views",
        "holdings": "market.overview.holdings",
        "income": "market.features.corporate_actions.views",
        "instructions": "market.features.settlement.views",
        "money_supply": "market.features.payments.views",
        "netting": "market.features.netting.views",
        "proposals": "market.features.governance.views",
        "reasons": "market.features.settlement.reasons",
        "recovery": "market.features.recovery.views",
        "repos": "market.features.repo.views",
        "rulebook": "market.features.governance.rulebook_view",
        "settled": "market.overview.settled",
        "shortages": "market.overview.shortages",
        "tasks": "market.overview.tasks",
        "views": "market.overview.views",
    },
    "p2pledger.light": {
        "fetch": "engine.rpc.fetch",
    },
    "p2pledger.load": {
        "alarm": "lab.load.timer",
        "readings": "lab.load.cluster_queries",
    },
    "p2pledger.network": {
        "allowance": "engine.network.rate_limits",
        "conduct": "engine.network.peer_scores",
        "talk": "engine.network.block_exchange",
        "tls": "engine.network.transport.tls",
    },
    "p2pledger.node": {
        "cutting": "engine.node.batch_packing",
        "desk": "engine.node.submissions",
        "makers": "engine.node.batch_makers",
        "reports": "engine.node.evidence_reports",
        "room": "engine.node.flow_control",
        "standing": "engine.node.eligibility",
        "turns": "engine.node.validator_proofs",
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
        "attendant": "engine.server.operator_services",
        "config": "engine.directory.config",
        "contacts": "engine.directory.contacts",
        "exchange": "engine.server.validator_queries",
        "index": "market.index",
        "orders": "engine.server.control_pipe",
        "original": "engine.directory.restore_detection",
        "restore_detection": "engine.directory.restore_detection",
        "signed_files": "engine.directory.signed_files",
    },
    "p2pledger.server.index": {
        "beside": "market.index.launcher",
    },
    "p2pledger.sim": {
        "chance": "lab.sim.random_streams",
        "plants": "lab.sim.injected_faults",
        "villains": "lab.sim.byzantine",
    },
    "p2pledger.sim.villains": {
        "refusers": "lab.sim.byzantine.omissions",
    },
    "p2pledger.storage": {
        "finals": "engine.storage.final_blocks",
        "group": "engine.storage.group_commit",
        "index": "market.index.store",
        "index_reader": "market.index.reader",
    },
    "p2pledger.web": {
        "beside": "services.web.launcher",
        "desk": "services.web.node_session",
        "errands": "services.web.services",
        "look": "services.web.read_context",
        "names": "oversight.reports.known_names",
        "shelf": "services.web.node_files",
        "tray": "services.web.draft_store",
        "turns": "services.web.validator_proofs",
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
        "p2pledger.cli.trading.market": {"object_of": "p2pledger.client.api.outcomes:object_of"},
        "p2pledger.cli.proofs.certificate": {
            "export_finality": "p2pledger.oversight.verification.finality:export_finality"
        },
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
            "request": "p2pledger.client.access.control:request",
            "running_state": "p2pledger.client.access.control:running_state",
        },
        "p2pledger.market.conditions.calendars": {"RULES": "p2pledger.market.features.calendars.rules:RULES"},
        "p2pledger.market.conditions.money": {
            "BankLine": "p2pledger.market.features.payments.views:BankLine",
            "RULES": "p2pledger.market.features.payments.money:RULES",
            "SupplyOfMoney": "p2pledger.market.features.payments.views:SupplyOfMoney",
            "supply_of_money": "p2pledger.market.features.payments.views:supply_of_money",
        },
        "p2pledger.market.conditions.orders": {
            "Held": "p2pledger.market.conditions.held:Held",
            "holds_on": "p2pledger.market.conditions.held:holds_on",
        },
        "p2pledger.market.features.settlement.rows": {
            "RULES": "p2pledger.market.features.settlement.instruction_rules:RULES",
            "close": "p2pledger.market.features.settlement.agreement:close",
            "expire_instruction": "p2pledger.market.features.settlement.agreement:expire_instruction",
            "same_party": "p2pledger.market.conditions.parties:same_party",
        },
        "p2pledger.primitives.market": {
            "MARKET_OPERATIONS": "p2pledger.primitives.market.operations:MARKET_OPERATIONS",
        },
        "p2pledger.primitives.responses.views": {
            "Record": "p2pledger.primitives.responses.record:Record",
        },
        "p2pledger.market.conditions.claims": {"RULES": "p2pledger.market.features.parties.claims:RULES"},
        "p2pledger.market.conditions.holders": {"RULES": "p2pledger.market.features.instruments.holder_rules:RULES"},
        "p2pledger.market.conditions.omnibus": {"RULES": "p2pledger.market.features.parties.omnibus:RULES"},
        "p2pledger.market.conditions.permissions": {"RULES": "p2pledger.market.features.parties.permissions:RULES"},
        "p2pledger.market.features.netting.views": {
            "is_funded_net": "p2pledger.market.features.settlement.shortfalls:is_funded_net"
        },
        "p2pledger.market.features.orders.invariants": {"check_escrows": "p2pledger._released:check_escrows"},
        "p2pledger.market.conditions.corporate_actions": {
            "end_record_days": "p2pledger.market.features.corporate_actions.record_dates:end_record_days"
        },
        "p2pledger.market.overview.shortages": {
            "given_by": "p2pledger.market.features.settlement.shortfalls:given_by",
            "needed_free": "p2pledger.market.features.settlement.shortfalls:needed_free",
            "short_of_legs": "p2pledger.market.features.settlement.shortfalls:short_of_legs",
            "lacks_text": "p2pledger.market.reading.shortfalls:lacks_text",
        },
        "p2pledger.market.reading.readers": {"VIEWS": "p2pledger.market.overview.views:AUDIENCES"},
        "p2pledger.market.holdings.movement": {"move": "p2pledger.market.move:move"},
        "p2pledger.engine.ledger.rule": {"Place": "p2pledger.engine.ledger.rule:BlockContext"},
        "p2pledger.engine.server.__main__": {"main": "p2pledger.engine.server.process:main"},
        "p2pledger.market.features.orders.seizure": {
            "take_all": "p2pledger._released:take_all",
        },
        "p2pledger.market.features.orders.rules": {
            "RULES": "p2pledger._released:ORDER_RULES",
        },
        "p2pledger.market.features.escrow.invariants": {
            "check_escrows": "p2pledger._released:check_escrows",
        },
        "p2pledger.engine.ledger.capacity": {
            "DueBudget": "p2pledger.market.execution.due_budget:DueBudget",
        },
        "p2pledger.engine.ledger.parameters_in_force": {
            "change_parameters": "p2pledger.market.features.governance.parameters:change_parameters",
        },
        "p2pledger.engine.ledger.queries": {
            "Finding": "p2pledger.market.features.accounts.conservation:Finding",
            "check_conservation": "p2pledger.market.features.accounts.conservation:check_conservation",
        },
        "p2pledger.engine.network.contents": {
            "concerns": "p2pledger.market.serving.contents:concerns",
            "named_together": "p2pledger.market.serving.contents:named_together",
        },
        "p2pledger.engine.network.queries": {
            "HEAVY": "p2pledger.market.serving.queries:HEAVY",
            "KINDS": "p2pledger.market.serving.queries:KINDS",
            "OF_ANY_STATE": "p2pledger.market.serving.queries:OF_ANY_STATE",
            "State": "p2pledger.market.serving.queries:State",
            "answer_about": "p2pledger.market.serving.queries:answer_about",
        },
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
"""Present module -> {name that it has lost -> its present "module:name"}."""


def present_path(module: str) -> str:
    """Return the current import path of a module, given its path in any release."""
    package = module
    while package:
        if package in MODULES:
            return MODULES[package] + module.removeprefix(package)
        package = package.rpartition(".")[0]
    return module


class _MovedModules:
    """Finder and loader for the old paths. Its base classes are left out, since importlib.abc is slow to import."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in _DISSOLVED:
            return ModuleSpec(fullname, self, is_package=True)  # type: ignore[arg-type]
        if present_path(fullname) == fullname or (present := _spec_of(present_path(fullname))) is None:
            return None
        spec = ModuleSpec(fullname, self, origin=present.origin)  # type: ignore[arg-type]
        spec.submodule_search_locations = present.submodule_search_locations
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return a placeholder module that forwards every name. Another thread may import it before it is replaced."""
        placeholder = ModuleType(spec.name)
        if spec.name in _DISSOLVED:
            vars(placeholder)["__getattr__"] = moved_names(spec.name)
            return placeholder
        present = import_module(present_path(spec.name))
        if spec.submodule_search_locations is not None and "__getattr__" not in vars(present):
            vars(present)["__getattr__"] = moved_names(present.__name__)
        vars(placeholder)["__getattr__"] = lambda name: getattr(present, name)
        return placeholder

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ not in _DISSOLVED:  # The import returns this entry, so both paths give one module.
            sys.modules[module.__name__] = sys.modules[present_path(module.__name__)]

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code that ``python -m`` runs."""
        present = present_path(fullname)
        return _spec_of(present).loader.get_code(present)  # type: ignore[union-attr,no-any-return]

    def get_data(self, path: str) -> bytes:
        """Return a file of a package, for ``pkgutil.get_data``."""
        with open(path, "rb") as file:
            return file.read()


def _spec_of(module: str) -> ModuleSpec | None:
    """Find a module of this package without importing its parents.

    Importing them could deadlock, because a finder holds the global import lock.
    """
    folder = os.path.join(os.path.dirname(__file__), *module.split(".")[1:-1])
    return PathFinder.find_spec(module, [folder])


def install() -> None:
    """Make the old paths in ``MODULES`` importable. The package root calls this once."""
    if not any(isinstance(finder, _MovedModules) for finder in sys.meta_path):
        # First, or Python would find the files of a moved package and load them again under their old names.
        sys.meta_path.insert(0, _MovedModules())


def moved_names(module: str) -> Callable[[str], object]:
    """Return the ``__getattr__`` that resolves names or submodules that have moved out of ``module``.

    A package's own modules are imported on first access too: earlier releases loaded most of them at once.
    """
    homes = NAMES.get(module, {})
    if module in sys.modules and (exported := vars(sys.modules[module]).get("__all__")) is not None:
        exported += [name for name in homes if name not in exported and not name.startswith("_")]

    def find(name: str) -> object:
        if name in homes:
            home, _, now_called = homes[name].partition(":")
            return getattr(import_module(home), now_called)
        for package in _BY_PACKAGE:  # A package that moved itself is listed under its old path.
            old = f"{package}.{name}"
            if (old in MODULES or old in _DISSOLVED) and module in (package, present_path(package)):
                return import_module(old)
        if name.isidentifier() and not name.startswith("_") and _spec_of(f"{module}.{name}") is not None:
            return import_module(f"{module}.{name}")
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find

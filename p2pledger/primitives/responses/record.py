"""``Record``, a released name for the responses of views. The package itself does not use it."""

from p2pledger.primitives.chain.capacity import Capacity
from p2pledger.primitives.responses.credit import Limits
from p2pledger.primitives.responses.directory import Directory, Readers, Signers
from p2pledger.primitives.responses.evidence import EvidenceList
from p2pledger.primitives.responses.fails import FailRules, Penalties
from p2pledger.primitives.responses.governance import Proposals, ProposalStatement, Rulebook
from p2pledger.primitives.responses.keys import DraftLine, DraftList, Recovery
from p2pledger.primitives.responses.netting import NettingRecord
from p2pledger.primitives.responses.repos import Repos
from p2pledger.primitives.responses.views import (
    Actions,
    Beneficiaries,
    Breaks,
    Contracts,
    Decision,
    Forecast,
    Income,
    InstructionList,
    InstructionReasons,
    InstructionStatement,
    Investor,
    MoneySupply,
    OrderList,
    OrderRecords,
    Positions,
    ReasonList,
    Settled,
    Shortages,
    Tasks,
    VenueReport,
)

Record = (
    Positions
    | Capacity
    | Investor
    | Beneficiaries
    | InstructionStatement
    | InstructionList
    | Forecast
    | DraftLine
    | DraftList
    | Recovery
    | Tasks
    | MoneySupply
    | VenueReport
    | OrderList
    | Decision
    | Directory
    | Signers
    | Shortages
    | ReasonList
    | InstructionReasons
    | OrderRecords
    | Breaks
    | EvidenceList
    | Limits
    | Proposals
    | ProposalStatement
    | Rulebook
    | FailRules
    | Penalties
    | Settled
    | Readers
    | Actions
    | Income
    | NettingRecord
    | Repos
    | Contracts
)
"""The response of any view."""

"""Takes each step in the product and in the model, and requires the same refusal or the same observation.

Where the model allows several states, the run goes on with the one that the product has chosen.
"""

from p2pledger.client.api.preparing.references import resolve_instruction
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.notation.values import Names
from tests.market.sides import model
from tests.market.sides.books import AUTHORISING, MARKET_TOLERANCE, UNFUNDED
from tests.market.sides.model import VENUE, RefusedError, State, firm_of
from tests.market.sides.observation import Observation, observe_model, observe_product

DEADLINE_DAYS = 25
RETRY_DAYS = 70 / (24 * 60)
"""The ledger places a report in doubt again within this time."""
_USAGE_ERRORS = ("usage", "bad_field", "unknown_field", "missing_field", "unauthorised", "no_key")
"""These refusals would mean that a step never reached its rule."""


class FindingError(AssertionError):
    """The product differs from the model, or has broken the guarantee."""


class Comparison:
    """One run. Its fields are replaced and never changed, so that a shallow copy goes its own way.

    Each action returns the product's refusal, and the model's step with its arguments.
    """

    def __init__(self, market, opening, counts):
        self.market, self.opening, self.counts = market, opening, counts
        self.state, self.steps = State(), ()
        self.seen = observe_model(self.state)
        self.identifiers, self.statements = {}, {}
        self.entries = {}
        """The first entry of each side, which sets the scope of its own reference."""
        self._views = {}

    async def take(self, step):
        self.steps += (step,)
        refusal, model_step, *arguments = await getattr(self, step.action)(*step.arguments)
        try:
            allowed, expected = model_step(self.state, *arguments), ""
        except RefusedError as error:
            allowed, expected = {self.state}, str(error)
        is_specified = (expected == "identifier_used" and not self.market.runs_services) or refusal in _USAGE_ERRORS
        if bool(refusal) != bool(expected) or (is_specified and refusal != expected):
            self.fail(f"{step.action}: the product answers {refusal or 'ok'!r}, and the model {expected or 'ok'!r}")
        decided = {after for state in allowed for after in model.decide_doubts(state)}
        if decided != allowed:
            await self.market.pass_days(RETRY_DAYS)
        elif any(side.status is model.Status.IN_DOUBT for side in self.state.sides) and not refusal:
            await self.market.pass_days(1 / 86_400)  # A side in doubt is placed again in the next block.
        before, allowed = self.seen, decided
        await self._observe()
        equal = [state for state in allowed if observe_model(state) == self.seen]
        if not equal:
            parts = zip(Observation._fields, self.seen, observe_model(next(iter(allowed))), strict=True)
            differences = [_difference(*part) for part in parts if part[1] != part[2]]
            self.fail(f"{step.action}: " + "\n".join(differences))
        self.state = equal[0]
        self.counts["refused" if refusal else "accepted", step.action] += 1
        for name, side in self.seen.sides.items():
            self.counts["sides became", side.status] += before.sides.get(name, (None,))[0] != side.status
        for name, side in before.sides.items():
            is_moved = side.status is model.Status.MATCHED and self.seen.sides[name].status is model.Status.LINKED
            self.counts["sides became", "linked after a match"] += is_moved
        for name, report in self.seen.reports.items():
            self.counts["reports became", report.status] += before.reports.get(name) != report

    def fail(self, text):
        steps = [f"  {step.action}{step.arguments}" for step in self.steps]
        raise FindingError("\n".join([text, *steps]))

    async def _observe(self):
        key = self.market.fingerprint()
        if key not in self._views:
            read = self.market.client.instruction
            statements = {name: (await read(each)).statement for name, each in self.identifiers.items()}
            self._views[key] = statements, await observe_product(self.market, statements, self.opening)
        self.statements, self.seen = self._views[key]

    # A firm's steps on its own side, which it names by its own reference

    async def enter(self, booking):
        self.counts["entries", booking.interface] += 1
        first = self.entries.get(booking.id.own_reference)
        if first and first.interface == booking.interface == "fix" and not self.market.runs_services:
            # Only the gateway's store refuses a TradeReportID that comes again with another account.
            booking = booking._replace(terms=booking.terms.with_account(first.account))
        if not (refusal := await self.market.enter(booking)):
            await self._note_entry(booking)
        if self._is_resent(booking):
            return refusal, model.correct, booking.id, booking.terms
        tolerance = MARKET_TOLERANCE if booking.tolerance is None else booking.tolerance
        return refusal, model.enter, booking.id, booking.terms, tolerance, booking.sender

    def _is_resent(self, booking):
        """FIX and ISO 20022 have no correction. Their services make one of a rejected side's new terms."""
        side = self.state.side(booking.id)
        is_restated = side and side.status is model.Status.REJECTED and side.terms != booking.terms
        return is_restated and self.market.runs_services and booking.interface in ("fix", "iso")

    async def correct(self, booking):
        fields = self.market.term_fields(booking.id.firm, booking.terms)
        refusal = await self._do_on_side(booking, "correct_instruction", "by", **fields)
        return refusal, model.correct, booking.id, booking.terms

    async def hold(self, booking, is_held):
        return await self._do_on_side(booking, "set_hold", "party", on=is_held), model.hold, booking.id, is_held

    async def cancel(self, booking):
        return await self._do_on_side(booking, "cancel", "by"), model.cancel, booking.id, booking.id.firm

    async def _do_on_side(self, booking, operation, sender_field, **fields):
        firm, name = booking.id
        fields[sender_field] = self.statements[name].line.by.hex()
        return await self.market.do(firm, operation, booking.interface, instruction=name, **fields)

    async def _note_entry(self, booking):
        if (name := booking.id.own_reference) not in self.entries:
            identifier = await resolve_instruction(self.market.client, Names(), name)
            self.identifiers = {**self.identifiers, name: identifier}
            self.entries = {**self.entries, name: booking}

    # A firm's steps on the instructions of others

    async def affirm(self, booking, other):
        side, place = self.seen.sides.get(booking.id.own_reference), booking.terms.place
        if side and side.terms:
            booking = booking._replace(terms=side.terms)
        refusal = await self._affirm(booking, other, place)
        return refusal, model.affirm, booking.id, self.entries[other].id, booking.account, MARKET_TOLERANCE, place

    async def affirm_trade(self, booking, name):
        number, _, _ = self._find_trade(booking.id.firm, name)
        refusal = await self._affirm(booking, name, VENUE)
        return refusal, model.affirm_trade, booking.id, number, booking.account, MARKET_TOLERANCE

    async def _affirm(self, booking, other, place):
        firm, name = booking.id
        fields = {"instruction": self.identifiers[other].hex(), "account": self.market.text(booking.account)}
        fields |= {"legs": self.statements[other].digest.hex(), **self.market.place_fields(place)}
        if not (refusal := await self.market.do(firm, "affirm", booking.interface, own_reference=name, **fields)):
            await self._note_entry(booking._replace(interface="library", is_sent_by_account=True))
        return refusal

    async def reject(self, firm, other):
        line = self.statements[other].line
        by = line.counterparty if self._firm_of(line.counterparty) == firm else self.market.accounts[firm]
        if self.seen.sides[other].status is model.Status.LINKED and by == line.counterparty:
            by = self.market.accounts[self.market.read_terms(self.statements[other]).account_of(firm)]
        refusal = await self.market.do(firm, "cancel", instruction=line.id.hex(), by=by.hex())
        return refusal, model.cancel, self.entries[other].id, firm

    # Steps on trades

    async def report(self, terms):
        instruction = self.market.venue_instruction(terms)
        if not (refusal := await self.market.send([instruction], VENUE)):
            self.identifiers = {**self.identifiers, terms.common_reference: instruction.id}
        return refusal, model.enter_from_venue, terms, set(terms.accounts) - set(AUTHORISING)

    async def affirm_delivery(self, firm, name):
        return await self._affirm_bare(model.affirm_delivery, firm, name)

    async def declare_separate(self, firm, name):
        return await self._affirm_bare(model.declare_separate, firm, name, separate=True)

    async def _affirm_bare(self, model_step, firm, name, **fields):
        number, statement, account = self._find_trade(firm, name)
        fields |= {"instruction": statement.line.id.hex(), "legs": statement.digest.hex()}
        refusal = await self.market.do(firm, "affirm", account=self.market.text(account), **fields)
        return refusal, model_step, number, account

    async def hold_trade(self, firm, name, is_held):
        number, statement, account = self._find_trade(firm, name)
        fields = {"instruction": statement.line.id.hex(), "party": self.market.text(account), "on": is_held}
        return await self.market.do(firm, "set_hold", **fields), model.hold_trade, number, firm, is_held

    async def cancel_trade(self, firm, name):
        number, statement, account = self._find_trade(firm, name)
        fields = {"instruction": statement.line.id.hex(), "by": self.market.text(account)}
        return await self.market.do(firm, "cancel", **fields), model.cancel_trade, number, firm

    async def keep_trade(self, firm, name):
        number, statement, account = self._find_trade(firm, name)
        by = statement.line.by.hex() if "+" in name else self.market.text(account)  # A pair's senders decide.
        fields = {"instruction": statement.line.id.hex(), "by": by}
        return await self.market.do(firm, "keep_instruction", **fields), model.keep_trade, number, firm

    def _find_trade(self, firm, name):
        number = [trade.name for trade in self.state.trades].index(name)
        statements = [self.statements[half] for half in name.split("+")]
        statement = next((each for each in statements if self._firm_of(each.line.by) == firm), statements[0])
        return number, statement, VENUE if firm == VENUE else self.market.read_terms(statement).account_of(firm)

    def _firm_of(self, account):
        return firm_of(self.market.account_names[account])

    # Settlement and time

    async def settle(self):
        """Each sender asks to settle each of its instructions, whatever their state."""
        for statement in self.statements.values():
            await self.market.send([Settle(statement.line.id, statement.line.by)], self._firm_of(statement.line.by))
        return "", model.settle, UNFUNDED

    async def end_day(self):
        await self.market.pass_days(1)
        return "", model.end_day, UNFUNDED

    async def pass_deadlines(self):
        await self.market.pass_days(DEADLINE_DAYS)
        return "", _pass_deadlines


def _pass_deadlines(state):
    (state,) = model.settle(state._replace(today=state.today + DEADLINE_DAYS), UNFUNDED)
    for number, trade in enumerate(state.trades):
        if trade.status is model.Status.IN_DOUBT:
            state = state.with_trade(number, status=model.Status.CANCELLED, pair=None)
    for number, trade in enumerate(state.trades):
        if trade.status is model.Status.MATCHED:
            (state,) = model.expire_trade(state, number)
    for side in state.sides:
        (state,) = model.pass_deadline(state, side.id)
    return {state}


def _difference(part, *values):
    product, expected = (set(each.items() if isinstance(each, dict) else each) for each in values)
    return f"the {part} differ\n  product: {product - expected}\n  model:   {expected - product}"

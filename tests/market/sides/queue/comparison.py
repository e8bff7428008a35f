"""Plays a scenario in the product and in the model.

Balances are compared after each instant at which either has work. Outcomes and penalties are compared whenever the
model assesses, corrects or collects a penalty, and at the end.
"""

from collections import Counter, deque

from tests.market.sides.comparison import FindingError
from tests.market.sides.model import RefusedError
from tests.market.sides.queue.market import Product
from tests.market.sides.queue.model import Model
from tests.market.sides.queue.penalties import Collection, CollectionError
from tests.market.sides.queue.rules import time_text


def play(market, scenario, counts):
    """Return the outcome of each trade, or raise ``FindingError``."""
    run, pending = _Run(market, scenario.rules, counts), deque(scenario.steps)
    while run.model.now < scenario.end:
        time = min(run.model.next_event(), pending[0][0] if pending else scenario.end)
        steps = []
        while pending and pending[0][0] == time:
            steps.append(pending.popleft()[1])
        run.take(time, steps)
    run.read_outcomes()
    run.compare_records(run.product.read_penalties())
    counts["markets", scenario.rules.name] += 1
    return run.outcomes


def shrink(market, scenario):
    """Drop steps from a failing scenario while it still fails."""
    for subject_of in _trade_or_action, id:
        for subject in reversed(dict.fromkeys(subject_of(step) for _, step in scenario.steps)):
            shorter = scenario._replace(steps=[each for each in scenario.steps if subject_of(each[1]) != subject])
            try:
                play(market, shorter, Counter())
            except FindingError:
                scenario = shorter
    return scenario


def _trade_or_action(step):
    if step.action in ("enter", "correct", "report"):
        return step.arguments[-1].common_reference
    return step.arguments[0] if step.action in ("affirm", "hold", "prioritise", "cancel") else step.action


class _Run:
    def __init__(self, market, rules, counts):
        self.product, self.counts = Product(market, rules), counts
        self.model = Model(rules, self.product.identify, counts)
        self.outcomes = {}

    def take(self, time, steps):
        model = self.model
        model.now = time
        steps = [step for step in steps if self._apply(step)]
        if refusals := self.product.run(time, steps):
            self._fail(f"the product refuses a step: {refusals}")
        model.run_tasks()
        balances = self.product.read_balances()
        is_corrected = any(step.action == "correct_price" for step in steps)
        if model.penalties.due_debtors or is_corrected or balances != model.balances:
            penalties = self.product.read_penalties()
            self.read_outcomes()
            # Assumption: the attempts of an instant precede its debits.
            self._collect(penalties, balances)
            model.serve_queue()
            self.compare_records(penalties)
            self._compare("balances", balances, +model.balances)

    def _apply(self, step):
        try:
            getattr(self.model, step.action)(*step.arguments)
        except RefusedError:
            return False
        self.counts["steps", step.action] += 1
        return True

    def _collect(self, penalties, balances):
        """Give the model the product's payments. An account's debit is the loss of cash that nothing else explains."""
        model, payments, debits = self.model, Counter(), Counter()
        for account in self.product.market.traders:
            debits[account] = model.balances[account, "cash"] - balances[account, "cash"]
        for terms in (trade.terms for trade in model.state.trades):
            name = terms.common_reference
            ahead = isinstance(self.outcomes[name], int) - (name in model.settlement_times)
            debits.update({terms.seller: ahead * terms.cash, terms.buyer: -ahead * terms.cash})
        charged = model.penalties.charged
        amounts = {key: line[:2] for key, line in self._model_penalties().items()}
        self._compare("penalties", {key: line[:2] for key, line in penalties.items()}, amounts)
        for key, (creditor, _, paid) in penalties.items():
            if payment := paid - charged[key].paid:
                payments[key] = payment
                debits[creditor] += payment
        try:
            model.penalties.collect(model.today, model.balances, Collection(payments, debits))
        except CollectionError as error:
            self._fail(f"the collection is wrong: {error}\n  payments: {dict(payments)}\n  debits: {dict(+debits)}")

    def read_outcomes(self):
        for trade in self.model.state.trades:
            name = trade.terms.common_reference
            self.outcomes[name] = self.outcomes.get(name) or self.product.read_outcome(name)

    def compare_records(self, penalties):
        trades = self.model.state.trades
        unsettled = {trade.terms.common_reference: None if trade.is_live else "cancelled" for trade in trades}
        self._compare("outcomes", self.outcomes, unsettled | self.model.settlement_times)
        self._compare("penalties", penalties, self._model_penalties())

    def _model_penalties(self):
        charged = self.model.penalties.charged
        return {key: (each.creditor, each.amount if each.price else None, each.paid) for key, each in charged.items()}

    def _compare(self, subject, seen, expected):
        keys = sorted(key for key in {*seen, *expected} if seen.get(key) != expected.get(key))
        if keys:
            lines = [f"  {key}: product {seen.get(key)}, model {expected.get(key)}" for key in keys]
            self._fail("\n".join([f"the {subject} differ", *lines]))

    def _fail(self, text):
        raise FindingError(f"{self.model.rules.name}, {time_text(self.model.now)}: {text}")

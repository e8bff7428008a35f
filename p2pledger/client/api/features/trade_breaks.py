"""Shows a firm's trade, predicts what becomes of sides, lists trade breaks, and corrects their instructions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial

from p2pledger.client.api.ledger_base import FieldInput, LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.references import correction_fields, resolve_instruction
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.matching import MAX_ANSWERED_SIDES, SideAnswer, TradeBreak


class TradeBreakCalls(LedgerBase):
    """The methods of ``Ledger`` for sides and their breaks."""

    @checks_arguments
    async def firm_trade(self, instruction: str, who: str = "", *, skip: int = 0) -> FirmTrade:
        """Return a whole trade as a party's firm sees it: its reference, price, charges, quantities and status.

        ``instruction`` is the reference or identifier of a side, a report, a part or an allocation. Without ``who``,
        the view is its sender's. Amounts are in the smallest units. ``skip`` pages the trade's ``pieces``.
        """
        account = await self._resolve_party(who) if who else b""
        identifier = await self._read_with_names(
            lambda names: resolve_instruction(self.client, names, instruction, party=account, either_side=True)
        )
        return (await self._read_with_retry(partial(self.client.firm_trade, identifier, account, skip=skip))).statement

    @checks_arguments
    async def side_answers(self, sides: Iterable[Mapping[str, FieldInput]]) -> list[SideAnswer]:
        """Return new, repeat, counterpart, conflict or refused for each of up to 256 sides, without sending them.

        A side is the fields of ``instruct``, with an own reference. The ledger's rule answers, as if they were sent in
        this order now.
        """
        given = list(sides)
        if len(given) > MAX_ANSWERED_SIDES or not all(isinstance(fields, Mapping) for fields in given):
            hint = f"Give a list of up to {MAX_ANSWERED_SIDES} mappings, each with the fields of instruct"
            raise InvalidInput("sides has too many items, or one that is no side", hint=hint, code="bad_arguments")
        if not given:
            return []
        plain = [("instruct", self._normalise_fields("instruct", dict(fields))) for fields in given]
        operations = await self._read_with_retry(partial(self._build_operations, plain))
        ask = partial(self.client.side_answers, [encode(each.values()) for each in operations])
        return list((await self._read_with_retry(ask)).statement.lines)

    @checks_arguments
    async def trade_breaks(self, who: str) -> list[TradeBreak]:
        """Return a party's unmatched instructions that nearly match the counterparty's, with both sides' values."""
        read_page = partial(self.client.trade_breaks, await self._resolve_party(who))
        return list((await self._read_with_retry(lambda: fetch_all_pages(read_page))).statement.lines)

    @checks_arguments
    async def accept_break(self, line: TradeBreak, *, timeout_s: float = 60.0) -> Outcome:
        """Correct our side of a break to the counterparty's values, as the line shows them.

        It keeps its own charges. It keeps its own accounts too, unless it conflicts with an existing trade. Raises
        InvalidInput if the line is stale.
        """
        from p2pledger.client.api.preparing.affirming import fetch_affirmation

        if line.is_duplicate:
            raise InvalidInput("the trade is already affirmed", hint="Cancel your instruction", code="bad_field")
        fields = {"instruction": line.ours.id.hex(), "by": line.ours.by.hex(), **correction_fields(line.theirs)}
        fetch = partial(fetch_affirmation, self.client, line.theirs, line.ours.by, ours=line.ours)
        try:
            correction = await self._read_with_retry(fetch, timeout_s)
        except InvalidInput as error:
            # The ledger itself refuses a side that has matched or ended.
            if error.code not in ("already_matched", "identifier_used"):
                raise
        else:
            return await self.client.transact([correction], *await self.signing([correction]), timeout_s=timeout_s)
        return await self._execute([("correct_instruction", fields)], "", timeout_s)

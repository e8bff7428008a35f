"""The application and settings that QuickFIX's acceptance definitions assume, for ``p2pledger fix echo``."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

from p2pledger.services.fix.dictionary import FIX44, FIXT11
from p2pledger.services.fix.message import BusinessReason, BusinessReject, Message
from p2pledger.services.fix.quickfix import read_dictionary
from p2pledger.services.fix.session import Application, Session
from p2pledger.services.fix.settings import Clock, Settings
from p2pledger.services.fix.store import Store
from p2pledger.services.fix.tags import Tag

COMP_ID: Final = "ISLD"
CLIENTS: Final = {FIX44: "TW44", FIXT11: "TW50SP2"}


class Echo(Application):
    """A test application that echoes NewOrderSingle and SecurityDefinition messages.

    An order marked PossResend is not echoed if it was already seen since logon.
    """

    def __init__(self, store: Store) -> None:
        with store.transaction() as db:
            db.execute("CREATE TABLE IF NOT EXISTS echoed (session, id, PRIMARY KEY (session, id)) WITHOUT ROWID")

    def on_reset(self, session: Session) -> bool:
        session.store.db.execute("DELETE FROM echoed WHERE session = ?", (session.name,))
        return False

    def on_message(self, session: Session, message: Message) -> None:
        if message.type not in ("D", "d"):
            answer = BusinessReject(BusinessReason.UNSUPPORTED_MESSAGE_TYPE).answer(message)
            if session.settings.begin_string == FIXT11:
                # The definitions expect this field. The specification has no such field here, so the gateway omits it.
                answer[Tag.DefaultApplVerID] = "9"
            session.send(answer)
            return
        if message.type == "D":
            row = (session.name, message[Tag.ClOrdID])
            is_new = session.store.db.execute("INSERT OR IGNORE INTO echoed VALUES (?, ?)", row).rowcount
            if not is_new and message.header.flag(Tag.PossResend):
                return
        session.send(Message(message.type, message, {Tag.PossResend: message.header.get(Tag.PossResend)}))


def echo_sessions(store: Store, dictionaries: Path | None, clock: Clock | None = None) -> list[Session]:
    """Return a session for each version. ``dictionaries`` holds FIX44.xml, FIX50SP2.xml and FIXT11.xml."""
    files = {}
    if dictionaries is not None:
        files[FIX44] = read_dictionary(dictionaries / "FIX44.xml")
        files[FIXT11] = read_dictionary(dictionaries / "FIX50SP2.xml", dictionaries / "FIXT11.xml")
    echo = Echo(store)
    options: dict[str, Any] = {"reset_on_logon": True, "confirm_delivery": False, "is_test": True}
    return [
        Session(Settings(version, COMP_ID, client, files.get(version), **options), store, echo, clock)
        for version, client in CLIENTS.items()
    ]

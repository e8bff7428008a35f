"""A clock that tests move, and a scripted counterparty for a session without sockets."""

from p2pledger.services.fix.codec import Framer, frame
from p2pledger.services.fix.dictionary import FIX44, FIXT11
from p2pledger.services.fix.message import Message, format_timestamp
from p2pledger.services.fix.session import Application, Session
from p2pledger.services.fix.settings import Clock, Settings
from p2pledger.services.fix.store import Store

ORDER = "11=A|55=X|54=1|60=20260101-00:00:00|40=2"


class FakeClock(Clock):
    seconds = 0.0

    def utc_ms(self):
        return 1_800_000_000_000 + int(self.seconds * 1_000)

    def monotonic_s(self):
        return self.seconds


class Recorder(Application):
    def __init__(self):
        self.received = []

    def on_message(self, session, message):
        self.received.append(message)


def framed(text, version=FIX44):
    """The frame of fields that are written with bars."""
    return frame(version, (text + "|").replace("|", "\x01").encode("latin-1"))


def frames_of(data):
    framer = Framer(2**24)
    framer.feed(data)
    frames = list(iter(framer.next, None))
    assert b"".join(frames) == data
    return frames


def drained(session):
    return frames_of(b"".join(iter(session.data_to_send, b"")))


def report(name, **more):
    parties = [{448: "BANK", 447: "D", 452: 1, 802: [{523: "desk", 803: 1}]}, {448: "FUND", 447: "D", 452: 3}]
    return Message("8", {37: "O", 17: name, 150: "F", 39: "2", 453: parties, 54: "1", 151: 0, 14: 1, 6: 1}, **more)


def order(name):
    return Message("D", {11: name, 55: "X", 54: "1", 60: "20260101-00:00:00", 40: "1"})


class Script:
    """Plays the client C of the acceptor V."""

    def __init__(self, store=None, application=None, version=FIX44, **settings):
        self.clock, self.store, self.version = FakeClock(), store or Store(), version
        self.application = application or Recorder()
        self.session = Session(Settings(version, "V", "C", **settings), self.store, self.application, self.clock)

    def raw(self, type, number, fields=""):
        header = f"35={type}|34={number}|49=C|56=V|52={format_timestamp(self.clock.utc_ms())}"
        return framed(f"{header}|{fields}".rstrip("|"), self.version)

    def logon(self, number=1, fields=""):
        version = "1137=9|" if self.version == FIXT11 else ""
        self.session.accept(self.raw("A", number, f"98=0|108=30|{version}{fields}"))
        return self.answers()

    def send(self, type, number, fields=""):
        self.session.receive(self.raw(type, number, fields))
        return self.answers()

    def wait(self, seconds):
        self.clock.seconds += seconds
        while self.session.timeout_s() == 0:
            self.session.tick()
        return self.answers()

    def answers(self):
        """The new messages in short: type and number, * for PossDup, + for PossResend, and the main field."""
        self.last = [self.session.dictionary.parse(raw) for raw in drained(self.session)]
        return [
            f"{each.type}#{each.sequence_number}{'*' * each.header.flag(43)}{'+' * each.header.flag(97)}"
            + "".join(f" {tag}={each[tag]}" for tag in (7, 17, 36, 112, 373, 380, 789) if tag in each)
            for each in self.last
        ]

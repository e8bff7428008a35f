"""Opens and checks a message as the gateway does."""

from p2pledger.services.iso20022.incoming import Envelope


def read_document(body):
    envelope = Envelope.open(body)
    envelope.check()
    return envelope.document

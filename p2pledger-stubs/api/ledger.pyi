from p2pledger.client.api.ledger import *

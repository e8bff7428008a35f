from p2pledger.services.fix.store import *

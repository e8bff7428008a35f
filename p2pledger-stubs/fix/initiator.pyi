from p2pledger.services.fix.initiator import *

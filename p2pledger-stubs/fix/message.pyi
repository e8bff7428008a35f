from p2pledger.services.fix.message import *

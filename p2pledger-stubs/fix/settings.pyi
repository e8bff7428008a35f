from p2pledger.services.fix.settings import *

from p2pledger.client.api.client import *

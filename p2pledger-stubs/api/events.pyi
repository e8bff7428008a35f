from p2pledger.client.api.events import *

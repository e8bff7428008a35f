"""Large messages, and small networks in memory that carry them."""

from tests.engine.gossip.network import Network, linked

SIZE = 200_000


def frame(number=0, size=SIZE):
    return b"%-8d" % number + bytes(size - 8)


def subscribe(*nodes):
    for node in nodes:
        node.topics.add("frames")


def chain(count, seed=0):
    network = Network(seed)
    return network, linked(network, count, 1)


def diamond(**options):
    """An origin and a subscriber, between which are a near relay and a far one."""
    network = Network(delay_ms=(1, 1))
    origin = network.add()
    near = network.add(peers=[origin], **options)
    subscriber = network.add(peers=[near])
    network.run(1)
    network.delay_ms = 40, 40
    far = network.add(peers=[origin, subscriber])
    network.run(2)
    subscribe(subscriber)
    return network, origin, near, far, subscriber


def stop_when_drained(network, origin):
    origin.mesh.stop(network.now_ms)
    network._apply_effects(origin)
    while not origin.mesh.draining.is_idle or origin.mesh.links.unanswered_pings:
        network.run(0.001)
    network.kill(origin)

"""Publish and subscribe for applications, over the node's relay and transport. ``p2pledger.gossip`` is its interface.

envelope.py     the signed format of messages
duplicates.py   the sequence numbers that have arrived from each origin
control.py      all other messages between nodes
links.py        a relay, connected to the events and effects of sessions
streams.py      the messages that exist of each origin, and a window of recent ones
fetching.py     the peer from which each origin's messages come
broadcast.py    the peers to which they go
bodies.py       the data of large messages, which moves only towards subscribers
draining.py     whether the subscribers have this node's large messages
ordering.py     the order in which the application gets them
confirming.py   whether the peers have this node's own messages
dialling.py     the links that the application has asked for
membership.py   the links that discovery finds
mesh.py         the protocol of one node; it and the files above do no I/O
outbox.py       the order in which one session's frames are written
transport.py    sockets and backpressure, in Trio
loops.py        calls between the transport and the caller's event loop
driver.py       runs the protocol on that loop
node.py         the node that an application uses, with subscription.py
"""

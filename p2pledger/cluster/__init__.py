"""A consortium on this machine: one process per validator, and a client for each member.

local.py is the interface (``Cluster``), nodes.py runs all nodes, and processes.py or threads.py runs one. opening.py
gives a new ledger its assets, adding.py adds a node, and seats.py knows the present validators. supervisor.py serves
the commands of other terminals.
"""

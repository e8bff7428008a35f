"""Instruments a child process that has this folder on its path.

TAP_FOLDER: the process appends everything that it receives over TLS, decrypted, to a file named after its id.
KILL_AT: a wallet kills itself with SIGKILL at a request to a keeper: ``sent Sign``, or ``answered Offer``.
"""

import os
import signal

if folder := os.environ.get("TAP_FOLDER"):
    from p2pledger.engine.network.transport.tls import TlsStream

    file = os.open(f"{folder}/{os.getpid()}", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    receive_now, receive_some = TlsStream.receive_now, TlsStream.receive_some

    def tapped(data):
        os.write(file, data)
        return data

    async def tapped_some(stream):
        return tapped(await receive_some(stream))

    TlsStream.receive_now, TlsStream.receive_some = lambda stream: tapped(receive_now(stream)), tapped_some

if step := os.environ.get("KILL_AT"):
    import trio
    import trio.testing

    from p2pledger.client.confidential.channel import Channel

    ask = Channel.send_request

    async def ask_and_die(channel, request, kind):
        name = type(request).__name__
        if step == f"sent {name}":
            async with trio.open_nursery() as nursery:
                nursery.start_soon(ask, channel, request, kind)
                await trio.testing.wait_all_tasks_blocked()
                os.kill(os.getpid(), signal.SIGKILL)
        response = await ask(channel, request, kind)
        if step == f"answered {name}":
            os.kill(os.getpid(), signal.SIGKILL)
        return response

    Channel.send_request = ask_and_die

"""The command line. ``main`` is all that this file offers; everything else is loaded when it is called.

Data go to stdout, messages to stderr. SIGTERM interrupts a command like Ctrl-C. Exit codes:

    0  done                       5  timed out
    1  failed, or not complete    6  no node is current
    2  wrong usage                70 internal error
    3  bad configuration          130 interrupted (Ctrl-C)
    4  cannot connect
"""


def main() -> None:
    """Runs the command line with the arguments of the process, and exits."""
    try:
        import atexit
        import gc
        import os
        import signal
        import sys

        # Most objects of a command are imported ones, which stay. A short command ends before the first collection,
        # a long one collects less often than usual, and none collects at the exit.
        def after_first_collection(phase: str, info: object) -> None:
            gc.set_threshold(20_000)
            gc.callbacks.remove(after_first_collection)

        gc.set_threshold(150_000)
        gc.callbacks.append(after_first_collection)
        atexit.register(gc.freeze)
        sigterms: list[bool] = []
        atexit.register(lambda: _end_by_sigterm() if sigterms else None)  # It runs after the commands' own handlers.
        # While modules are loaded, an interruption could come up anywhere, and as anything: leave at once.
        is_heard = signal.getsignal(signal.SIGINT) is signal.default_int_handler
        if is_heard:
            signal.signal(signal.SIGINT, lambda number, frame: os._exit(130))
        # Whoever closed one of them (2>&-) does not want it; and print would write to stdout what was for stderr.
        sys.stdout = sys.stdout or os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
        sys.stderr = sys.stderr or os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
        from p2pledger.cli.output import show_all_letters
        from p2pledger.cli.tree import build_app
        from p2pledger.engine.interruption import discard_stalled_output, interrupt_on_sigterm
        from p2pledger.engine.system import forbid_core_files, raise_default_open_files

        forbid_core_files()
        raise_default_open_files()
        app = build_app()
        show_all_letters(sys.stdout)
        if is_heard:
            signal.signal(signal.SIGINT, signal.default_int_handler)

        def on_sigterm() -> None:
            sigterms.append(True)
            discard_stalled_output()

        with interrupt_on_sigterm(on_sigterm):
            app()
    except KeyboardInterrupt:  # before a command was there to say it
        sys.exit(130)


def _end_by_sigterm() -> None:
    """Let the parent see that SIGTERM has ended the command, although it has cleaned up as after Ctrl-C."""
    import signal
    import sys
    from contextlib import suppress

    with suppress(OSError, ValueError):
        sys.stdout.flush()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.raise_signal(signal.SIGTERM)

"""Makes `python -m p2pledger` equivalent to the command `p2pledger`."""

if __name__ == "__main__":
    try:
        from p2pledger.cli import main

        main()
    except KeyboardInterrupt:
        raise SystemExit(130) from None

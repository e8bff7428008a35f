"""p2pledger network capacity: show the block limits in force, and the reasons for them."""

from __future__ import annotations

from p2pledger.cli.output import command, echo, listing
from p2pledger.cli.shared.views import PublicQuery, emit_response, time_text


@command
def capacity(query: PublicQuery) -> None:
    """Show the block limits. With elastic capacity, also show block usage, latency attestations and adjustments.

    \b
    Example: p2pledger network capacity
    """
    from p2pledger.client.access.consortium import load_genesis

    answer, _ = query.read(lambda client, names: client.capacity())
    if query.as_json:
        emit_response("capacity", answer)
        return
    usage = answer.statement
    value = {line.name: line.value for line in usage.parameters}
    work = f"{usage.block_work:,} units of work" if usage.block_work else "work is not counted"
    print(f"a block    {usage.block_bytes:,} bytes; {work}; due budget {value['due_per_block']:,}")
    print(f"fee        {value['least_fee']:,} for each operation")
    if load_genesis(query.directory).engine == "simplex":
        print(f"interval   at least {value['block_interval_ms']:,} ms between blocks")
    if usage.is_elastic:
        print(
            f"elastic    {value['elastic_min_bytes']:,} to {value['elastic_max_bytes']:,} bytes; "
            f"up by {value['elastic_step_bytes']:,}, down to {value['elastic_lower_percent']} %\n"
            f"objective  {value['latency_objective_ms']:,} ms; dead band {value['latency_band_ms']:,} ms\n"
            f"period     from height {usage.period_height:,} "
            f"to the first block after {time_text(usage.period_ends_ms)}\n"
            f"fullness   {usage.full_blocks:,} of {usage.blocks:,} blocks full; mean {usage.mean_fullness_percent} %\n"
        )
        print(
            listing(
                usage.attestations,
                ("validator", lambda line: line.validator),
                (">weight", lambda line: str(line.weight)),
                (">attested", lambda line: _latency(line.latency_ms)),
            )
        )
    else:
        print("elastic    off")
    if usage.decisions:
        print()
        print(
            listing(
                usage.decisions,
                (">height", lambda line: f"{line.height:,}"),
                ("time", lambda line: time_text(line.time_ms)),
                ("decision", lambda line: line.action),
                (">bytes", lambda line: f"{line.after_bytes:,}"),
                (">full blocks", lambda line: f"{line.full_blocks:,} of {line.blocks:,}"),
                (">latency", lambda line: _latency(line.latency_ms)),
                ("why", lambda line: line.why),
            )
        )
    echo(f"at height {answer.height}")


def _latency(latency_ms: int) -> str:
    return f"{latency_ms:,} ms" if latency_ms else "missing"

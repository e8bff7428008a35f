//! A validator on commonware's Simplex, and its load, for `benchmarks/peer_commonware.py`.
//!
//! `peer_commonware JSON` runs a validator (`validator::Config`). Without an argument it runs the client.
//! All validators are honest and stay up, so anything unexpected ends the process and fails the run.

mod application;
mod client;
mod validator;

use commonware_allocator::mimalloc::{Config, MiMalloc};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc::new(Config::DEFAULT);

/// Returns the first eight bytes as a number: a transaction's id, or a block's view.
fn leading_number(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes[..8].try_into().unwrap())
}

fn main() {
    std::panic::set_hook(Box::new(|reason| {
        eprintln!("{reason}");
        std::process::exit(1);
    }));
    match std::env::args().nth(1) {
        Some(config) => validator::run(serde_json::from_str(&config).expect("invalid configuration")),
        None => client::run(serde_json::from_reader(std::io::stdin().lock()).expect("invalid plan")),
    }
}

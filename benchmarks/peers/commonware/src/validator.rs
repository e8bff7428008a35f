//! Connects the network, the engine and the application.

use crate::application::{Application, GENESIS, MAX_MESSAGE_BYTES, Mailbox};
use commonware_consensus::{
    simplex::{self, elector::RoundRobin, scheme::ed25519::Scheme},
    types::{Epoch, TermLength, ViewDelta},
};
use commonware_cryptography::{ChaCha20Poly1305, Sha256, Signer as _, ed25519::PrivateKey};
use commonware_p2p::{
    Manager as _, Recipients, Sender as _,
    authenticated::{discovery, peer_set_limit},
};
use commonware_runtime::{Quota, Runner as _, Spawner as _, Supervisor as _, buffer::paged, tokio as runtime};
use commonware_stream::{cups, sake};
use commonware_utils::{NZDuration, NZU32, NZUsize, ordered::Set};
use std::{net::SocketAddr, time::Duration};

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    index: usize,
    peers: Vec<SocketAddr>,
    client: SocketAddr,
    folder: String,
    pub size_bytes: usize,
    threads: usize,
    /// The number of final views that stay in the journal, each in its own file.
    retained_views: u64,
    /// One leader serves until it fails. Otherwise each view has another.
    pub stable_leader: bool,
    /// How far a stable leader may run ahead. Above zero, rotating leaders use the pipelined handoff.
    pub optimistic_views: u64,
    /// How long a leader waits for a transaction before it proposes an empty block.
    pub idle_ms: u64,
    /// A leader also waits until the parent is final, for at most `idle_ms`.
    pub wait_for_parent: bool,
}

pub fn run(config: Config) {
    let seconds = Duration::from_secs;
    let signer = PrivateKey::from_seed(config.index as u64);
    let key = |index: usize| PrivateKey::from_seed(index as u64).public_key();
    let validators = Set::from_iter_dedup((0..config.peers.len()).map(key));
    let handshake = sake::Sake {
        signer: signer.clone(),
        synchrony_bound: seconds(5),
        max_handshake_age: seconds(10),
        version: sake::Version::V1,
    };
    let mut links = discovery::Config::local(
        cups::Cups::<_, ChaCha20Poly1305>::new(handshake, cups::Version::V1),
        b"peer_commonware_p2p",
        config.peers[config.index],
        config.peers[config.index],
        (0..config.index).map(|index| (key(index), config.peers[index].into())).collect(),
        peer_set_limit(&validators, &signer.public_key()),
        MAX_MESSAGE_BYTES as u32,
        NZUsize!(1024),
    );
    links.dial_frequency = Duration::from_millis(100);
    let mut elector = RoundRobin::<Sha256>::default();
    if config.stable_leader {
        elector = elector.with_term(TermLength::MAX, seconds(20), ViewDelta::new(config.optimistic_views));
    }
    let options = runtime::Config::new().with_storage_directory(&config.folder).with_worker_threads(config.threads);
    runtime::Runner::new(options).start(async |context| {
        let (mut network, mut oracle) = discovery::Network::new(context.child("network"), links);
        oracle.track(0, validators.clone());
        // No run comes near this rate. The burst sets the size of the queues.
        let quota = Quota::per_second(NZU32!(1_000_000)).allow_burst(NZU32!(1024));
        let [votes, certificates, resolver, blocks, mut transactions] =
            [0, 1, 2, 3, 4].map(|channel| network.register(channel, quota));
        network.start();
        // Lost blocks are never fetched, so all links must be up before the first view.
        while transactions.0.send(Recipients::All, Vec::<u8>::new(), false).len() < config.peers.len() - 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let listener = tokio::net::TcpListener::bind(config.client).await.expect("cannot listen");
        let (client, _) = listener.accept().await.unwrap();
        client.set_nodelay(true).unwrap();

        let (sender, requests) = tokio::sync::mpsc::channel(1024);
        let mailbox = Mailbox(sender);
        let engine = simplex::Config {
            scheme: Scheme::signer(b"peer_commonware_votes", validators, signer.clone()).unwrap(),
            elector,
            blocker: oracle,
            automaton: mailbox.clone(),
            relay: mailbox.clone(),
            reporter: mailbox,
            partition: "votes".into(),
            mailbox_size: NZUsize!(1024),
            epoch: Epoch::zero(),
            floor: simplex::Floor::Genesis(GENESIS),
            replay_buffer: NZUsize!(1 << 20),
            write_buffer: NZUsize!(1 << 14),
            leader_timeout: seconds(2),
            certification_timeout: seconds(3),
            timeout_retry: seconds(4),
            fetch_timeout: NZDuration!(Duration::from_secs(1)),
            fetch_retry_delay: Duration::from_millis(100),
            view_retention: ViewDelta::new(config.retained_views),
            skip: simplex::SkipPolicy::Enabled { timeout: seconds(5), budget: simplex::SkipBudget::Participants },
            // With its checksums a page fills one disk block, and holds the votes of a view.
            page_cache: paged::CacheRef::new(paged::page_size(4096), NZUsize!(1024)),
            strategy: commonware_parallel::Sequential,
            forward: simplex::ForwardPolicy::Disabled,
            track_historical_votes: false,
        };
        simplex::Engine::new(context.child("engine"), engine).start(votes, certificates, resolver);
        let application = Application::new(config, signer.public_key(), blocks.0, transactions.0);
        // As a task it shares the engine's threads, which saves a wake-up for each request.
        let task = context.child("application").spawn(|_| application.run(requests, blocks.1, transactions.1, client));
        task.await.unwrap();
    });
}

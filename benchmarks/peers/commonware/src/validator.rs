//! Connects the network, the engine and the application.

use crate::application::{Application, GENESIS, MAX_MESSAGE_BYTES, Mailbox};
use commonware_consensus::{
    simplex::{self, elector::RoundRobin, scheme::ed25519::Scheme},
    types::{Epoch, TermLength, ViewDelta},
};
use commonware_cryptography::{ChaCha20Poly1305, Sha256, Signer as _, ed25519::PrivateKey};
use commonware_p2p::{
    Address, AddressableManager as _, Ingress, Recipients, Sender as _,
    authenticated::{lookup, peer_set_limit},
};
use commonware_runtime::{Quota, Runner as _, Spawner as _, Supervisor as _, buffer::paged, tokio as runtime};
use commonware_stream::{cups, sake};
use commonware_utils::{
    NZDuration, NZU32, NZUsize, hostname,
    ordered::{Map, Set},
};
use std::{net::SocketAddr, time::Duration};
use tokio::io::AsyncReadExt as _;

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    index: usize,
    /// Where this validator dials each of the others. Its own entry is where it listens.
    peers: Vec<SocketAddr>,
    client: SocketAddr,
    folder: String,
    pub size_bytes: usize,
    threads: usize,
    /// The number of final views that stay in the journal, each in its own file.
    retained_views: u64,
    /// One leader serves until it fails. Otherwise each view has another.
    stable_leader: bool,
    /// The index of the first leader.
    leader: usize,
    /// How far a stable leader may run ahead. Above zero, rotating leaders use the pipelined handoff.
    pub optimistic_views: u64,
    /// How long a leader waits for a transaction before it proposes an empty block.
    pub idle_ms: u64,
    /// A leader also waits until the parent is final, for at most `idle_ms`.
    pub wait_for_parent: bool,
    /// The shortest time between two proposals of one leader. It keeps a pipelining leader from exhausting the cores.
    pub interval_ms: u64,
}

pub fn run(config: Config) {
    let seconds = Duration::from_secs;
    // Validators lead in the order of their keys, beginning with the second.
    let mut signers: Vec<_> = (0..config.peers.len() as u64).map(PrivateKey::from_seed).collect();
    signers.sort_by_key(|signer| signer.public_key());
    signers.rotate_left(1);
    signers.rotate_right(config.leader);
    let signer = signers[config.index].clone();
    let key = |index: usize| signers[index].public_key();
    let stable_leader = config.stable_leader.then(|| key(config.leader));
    // Two distant validators that dial each other keep refusing each other, so only the later one dials. The earlier
    // one knows it by a host name, and is forbidden to use names.
    let address = |index: usize| match config.peers[index] {
        peer if index <= config.index => Address::from(peer),
        egress => {
            Address::Asymmetric { ingress: Ingress::Dns { host: hostname!("localhost"), port: egress.port() }, egress }
        }
    };
    let addresses = Map::from_iter_dedup((0..config.peers.len()).map(|index| (key(index), address(index))));
    let validators = Set::from_iter_dedup((0..config.peers.len()).map(key));
    let handshake = sake::Sake {
        signer: signer.clone(),
        synchrony_bound: seconds(5),
        max_handshake_age: seconds(10),
        version: sake::Version::V1,
    };
    let mut links = lookup::Config::local(
        cups::Cups::<_, ChaCha20Poly1305>::new(handshake, cups::Version::V1),
        b"peer_commonware_p2p",
        config.peers[config.index],
        peer_set_limit(&validators, &signer.public_key()),
        MAX_MESSAGE_BYTES as u32,
        NZUsize!(1024),
    );
    links.allow_dns = false;
    links.dial_frequency = Duration::from_millis(100);
    links.peer_connection_cooldown = Duration::from_millis(250);
    let mut elector = RoundRobin::<Sha256>::default();
    if config.stable_leader {
        elector = elector.with_term(TermLength::MAX, seconds(20), ViewDelta::new(config.optimistic_views));
    }
    let options = runtime::Config::new().with_storage_directory(&config.folder).with_worker_threads(config.threads);
    runtime::Runner::new(options).start(async |context| {
        let (mut network, mut oracle) = lookup::Network::new(context.child("network"), links);
        oracle.track(0, addresses);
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
        let (mut client, _) = listener.accept().await.unwrap();
        client.set_nodelay(true).unwrap();
        client.read_u8().await.expect("the client left before the start");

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
        let application = Application::new(config, signer.public_key(), stable_leader, blocks.0, transactions.0);
        // As a task it shares the engine's threads, which saves a wake-up for each request.
        let task = context.child("application").spawn(|_| application.run(requests, blocks.1, transactions.1, client));
        task.await.unwrap();
    });
}

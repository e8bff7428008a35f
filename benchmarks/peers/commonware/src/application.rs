//! The smallest application that orders real payloads. The engine itself agrees only on digests.
//!
//! A validator forwards its client's transactions to the stable leader, or to everybody if leaders rotate. The leader
//! sends its whole block to everybody. A validator votes for a block only when it holds it, in memory.
//!
//! | message | bytes |
//! |---|---|
//! | transaction | id (8), noise |
//! | block | view (8), parent's digest (32), transactions |
//! | final block, for the client | count (8), digest (32), ids |

use crate::{leading_number, validator::Config};
use commonware_actor::Feedback;
use commonware_consensus::{
    Automaton, CertifiableAutomaton, Handoff, Relay, Reporter, Viewable as _,
    simplex::{self, Plan, scheme::ed25519::Scheme, types::Activity},
    types::Round,
};
use commonware_cryptography::{Hasher as _, Sha256, ed25519::PublicKey, sha256::Digest};
use commonware_p2p::{Receiver, Recipients, Sender};
use commonware_runtime::IoBuf;
use std::collections::{BTreeMap, HashMap, HashSet};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::{mpsc, oneshot},
    time::{Duration, Instant, interval, sleep_until},
};

pub const GENESIS: Digest = Digest([0; 32]);
pub const MAX_MESSAGE_BYTES: usize = 1 << 22;
const HEADER_BYTES: usize = 40;

type Context = simplex::types::Context<Digest, PublicKey>;

pub enum Request {
    Propose(Context, Instant, oneshot::Sender<Digest>),
    Prepare(Context, Instant, oneshot::Sender<Handoff<Digest>>),
    Verify(Context, Digest, oneshot::Sender<bool>),
    Certify(Digest, oneshot::Sender<bool>),
    Finalize(u64, Digest),
}

/// The engine's interface to the application.
#[derive(Clone)]
pub struct Mailbox(pub mpsc::Sender<Request>);

impl Mailbox {
    fn request<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        self.0.try_send(request(sender)).expect("the application takes no requests");
        receiver
    }
}

impl Automaton for Mailbox {
    type Context = Context;
    type Digest = Digest;

    async fn propose(&mut self, context: Context) -> oneshot::Receiver<Digest> {
        self.request(|reply| Request::Propose(context, Instant::now(), reply))
    }

    async fn verify(&mut self, context: Context, digest: Digest) -> oneshot::Receiver<bool> {
        self.request(|reply| Request::Verify(context, digest, reply))
    }
}

impl CertifiableAutomaton for Mailbox {
    async fn prepare(&mut self, context: Context) -> oneshot::Receiver<Handoff<Digest>> {
        self.request(|reply| Request::Prepare(context, Instant::now(), reply))
    }

    async fn certify(&mut self, _: Round, digest: Digest) -> oneshot::Receiver<bool> {
        self.request(|reply| Request::Certify(digest, reply))
    }
}

impl Relay for Mailbox {
    type Digest = Digest;
    type PublicKey = PublicKey;
    type Plan = Plan<PublicKey>;

    /// The block was sent when it was built.
    fn broadcast(&mut self, _: Digest, _: Self::Plan) -> Feedback {
        Feedback::Ok
    }
}

impl Reporter for Mailbox {
    type Activity = Activity<Scheme, Digest>;

    fn report(&mut self, activity: Self::Activity) -> Feedback {
        if let Activity::Finalization(certificate) = activity {
            let request = Request::Finalize(certificate.view().get(), certificate.proposal.payload);
            self.0.try_send(request).expect("the application takes no requests");
        }
        Feedback::Ok
    }
}

struct Block {
    view: u64,
    parent: Digest,
    bytes: IoBuf,
}

pub struct Application<S> {
    config: Config,
    key: PublicKey,
    block_sender: S,
    transaction_sender: S,
    stable_leader: Option<PublicKey>,
    next_proposal: Instant,
    is_pacing: bool,
    pool: BTreeMap<u64, Vec<u8>>,
    blocks: HashMap<Digest, Block>,
    final_ids: HashSet<u64>,
    final_view: u64,
    final_digest: Digest,
    to_client: Vec<u8>,
}

impl<S: Sender<PublicKey = PublicKey>> Application<S> {
    pub fn new(
        config: Config,
        key: PublicKey,
        stable_leader: Option<PublicKey>,
        block_sender: S,
        transaction_sender: S,
    ) -> Self {
        Self {
            config,
            key,
            block_sender,
            transaction_sender,
            stable_leader,
            next_proposal: Instant::now(),
            is_pacing: false,
            pool: BTreeMap::new(),
            blocks: HashMap::new(),
            final_ids: HashSet::new(),
            final_view: 0,
            final_digest: GENESIS,
            to_client: Vec::new(),
        }
    }

    /// Serves until the client leaves, and then idles: the script still reads the processor time of this process.
    pub async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut blocks: impl Receiver,
        mut transactions: impl Receiver,
        mut client: TcpStream,
    ) {
        let mut waiting = Vec::new();
        let mut input = Vec::with_capacity(MAX_MESSAGE_BYTES);
        let mut idle_timer = interval(Duration::from_millis(100));
        loop {
            // Payloads come first, so that a proposal includes all that have arrived.
            tokio::select! {
                biased;
                message = blocks.recv() => { self.hold_block(message.unwrap().1); }
                message = transactions.recv() => self.admit(message.unwrap().1.as_ref()),
                read = client.read_buf(&mut input) => {
                    let Ok(1..) = read else { break };
                    let whole = input.len() - input.len() % self.config.size_bytes;
                    self.admit(&input[..whole]);
                    self.forward(input.drain(..whole).collect());
                }
                request = requests.recv() => waiting.insert(0, request.expect("the engine stopped")),
                _ = sleep_until(self.next_proposal), if self.is_pacing => {}
                _ = idle_timer.tick() => {}
            }
            self.is_pacing = false;
            // The newest request is first, since a finalization may release a proposal.
            waiting = waiting.into_iter().filter_map(|request| self.answer(request)).collect();
            if client.write_all(&self.to_client).await.is_err() {
                break;
            }
            self.to_client.clear();
        }
        while requests.recv().await.is_some() {}
    }

    /// Returns the request if it must wait for a block or a transaction.
    fn answer(&mut self, request: Request) -> Option<Request> {
        if let Request::Propose(context, ..) | Request::Verify(context, ..) = &request
            && let Some(leader) = &self.stable_leader
        {
            // A new leader would lack the forwarded transactions.
            assert!(*leader == context.leader, "the stable leader timed out");
        }
        match request {
            Request::Propose(.., reply) if reply.is_closed() => {}
            Request::Prepare(.., reply) if reply.is_closed() => {}
            Request::Verify(.., reply) | Request::Certify(_, reply) if reply.is_closed() => {}
            Request::Propose(context, since, reply) => match self.build_block(&context, since) {
                Some(digest) => _ = reply.send(digest),
                None => return Some(Request::Propose(context, since, reply)),
            },
            Request::Prepare(.., reply) if self.config.optimistic_views == 0 => _ = reply.send(Handoff::Wait),
            Request::Prepare(context, since, reply) => match self.build_block(&context, since) {
                Some(digest) => _ = reply.send(Handoff::Vote(digest)),
                None => return Some(Request::Prepare(context, since, reply)),
            },
            Request::Verify(context, digest, reply) if self.blocks.contains_key(&digest) => {
                let block = &self.blocks[&digest];
                _ = reply.send(block.view == context.view().get() && block.parent == context.parent.1);
            }
            Request::Certify(digest, reply) if self.blocks.contains_key(&digest) => _ = reply.send(true),
            Request::Verify(..) | Request::Certify(..) => return Some(request),
            Request::Finalize(view, _) if view <= self.final_view => {}
            Request::Finalize(_, digest) => match self.unfinalized_chain(digest) {
                Some(chain) => chain.into_iter().rev().for_each(|digest| self.finalize(digest)),
                None => return Some(request),
            },
        }
        None
    }

    fn admit(&mut self, transactions: &[u8]) {
        for transaction in transactions.chunks(self.config.size_bytes) {
            let id = leading_number(transaction);
            if !self.final_ids.contains(&id) {
                self.pool.insert(id, transaction.to_vec());
            }
        }
    }

    fn forward(&mut self, transactions: Vec<u8>) {
        if self.stable_leader.as_ref() != Some(&self.key) {
            let recipients = self.stable_leader.clone().map_or(Recipients::All, Recipients::One);
            let sent = self.transaction_sender.send(recipients, transactions, false);
            assert!(!sent.is_empty(), "the network refused transactions");
        }
    }

    fn hold_block(&mut self, bytes: IoBuf) -> Digest {
        let data: &[u8] = bytes.as_ref();
        let (digest, parent) = (Sha256::hash(&[data]), Digest(data[8..HEADER_BYTES].try_into().unwrap()));
        self.blocks.insert(digest, Block { view: leading_number(data), parent, bytes });
        digest
    }

    fn transaction_ids(&self, digest: &Digest) -> Vec<u64> {
        self.blocks[digest].bytes.as_ref()[HEADER_BYTES..].chunks(self.config.size_bytes).map(leading_number).collect()
    }

    /// Returns the block and its ancestors after the last final one, newest first, or None if one is missing.
    fn unfinalized_chain(&self, mut digest: Digest) -> Option<Vec<Digest>> {
        let mut chain = Vec::new();
        while digest != self.final_digest {
            chain.push(digest);
            digest = self.blocks.get(&digest)?.parent;
        }
        Some(chain)
    }

    /// Builds and broadcasts a block, unless the leader should wait.
    fn build_block(&mut self, context: &Context, since: Instant) -> Option<Digest> {
        let chain = self.unfinalized_chain(context.parent.1)?;
        let may_wait = since.elapsed() < Duration::from_millis(self.config.idle_ms);
        if may_wait && self.config.wait_for_parent && !chain.is_empty() {
            return None;
        }
        if Instant::now() < self.next_proposal {
            self.is_pacing = true;
            return None;
        }
        let ordered: HashSet<u64> = chain.iter().flat_map(|digest| self.transaction_ids(digest)).collect();
        let mut bytes = [&context.view().get().to_be_bytes()[..], &context.parent.1.0[..]].concat();
        let room = (MAX_MESSAGE_BYTES - HEADER_BYTES) / self.config.size_bytes;
        for (_, transaction) in self.pool.iter().filter(|(id, _)| !ordered.contains(*id)).take(room) {
            bytes.extend_from_slice(transaction);
        }
        if may_wait && bytes.len() == HEADER_BYTES {
            return None;
        }
        self.next_proposal = Instant::now() + Duration::from_millis(self.config.interval_ms);
        let bytes = IoBuf::from(bytes);
        self.block_sender.send(Recipients::All, bytes.clone(), true);
        Some(self.hold_block(bytes))
    }

    fn finalize(&mut self, digest: Digest) {
        let ids = self.transaction_ids(&digest);
        self.to_client.extend((ids.len() as u64).to_be_bytes());
        self.to_client.extend(digest.0);
        for id in ids {
            self.pool.remove(&id);
            self.final_ids.insert(id);
            self.to_client.extend(id.to_be_bytes());
        }
        (self.final_view, self.final_digest) = (self.blocks[&digest].view, digest);
        self.blocks.retain(|_, block| block.view >= self.final_view);
    }
}

//! Open-loop load, with the input and output of `../cometbft/main.go`.
//!
//! Validators get the transactions in turn. A transaction is committed when its own validator reports it as final.
//! The run fails unless all validators report the same blocks, with every transaction exactly once.

use crate::leading_number;
use std::{
    fs::File,
    io::{self, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    thread::{sleep, spawn},
    time::{Duration, Instant},
};

const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(serde::Deserialize)]
pub struct Plan {
    nodes: Vec<SocketAddr>,
    /// Validators that get no transactions. Their blocks are compared too.
    unloaded_nodes: Vec<SocketAddr>,
    moments_s: Vec<f64>,
    size_bytes: usize,
    limit_s: f64,
}

#[derive(PartialEq)]
struct Block {
    digest: [u8; 32],
    ids: Vec<usize>,
}

pub fn run(plan: Plan) {
    let (count, nodes) = (plan.moments_s.len(), plan.nodes.len());
    let mut transactions = vec![0; count * plan.size_bytes];
    File::open("/dev/urandom").unwrap().read_exact(&mut transactions).unwrap();
    let mut sessions: Vec<_> = plan.nodes.iter().chain(&plan.unloaded_nodes).map(connect).collect();
    // The validators start together, or the first would time out while the last still connects to its peers.
    for session in &mut sessions {
        session.write_all(&[0]).expect("a validator has ended");
    }
    for session in &sessions {
        session.peek(&mut [0]).expect("the validators make no blocks");
    }
    println!("open");
    let opened = Instant::now();
    let deadline = opened + Duration::from_secs_f64(plan.moments_s[count - 1] + plan.limit_s);
    let copies = sessions.iter().map(|session| session.try_clone().unwrap());
    let readers: Vec<_> = copies.map(|session| spawn(move || read_chain(session, count, opened, deadline))).collect();
    let mut sent_s = Vec::with_capacity(count);
    for (id, transaction) in transactions.chunks_mut(plan.size_bytes).enumerate() {
        transaction[..8].copy_from_slice(&(id as u64).to_be_bytes());
        sleep(Duration::from_secs_f64(plan.moments_s[id]).saturating_sub(opened.elapsed()));
        sent_s.push(opened.elapsed().as_secs_f64());
        sessions[id % nodes].write_all(transaction).expect("a validator has ended");
    }
    let (chains, times_s): (Vec<_>, Vec<_>) = readers.into_iter().map(|reader| reader.join().unwrap()).unzip();

    assert!(chains.iter().all(|chain| *chain == chains[0]), "the validators finalized different blocks");
    let mut committed_s = vec![None; count];
    for (height, block) in chains[0].iter().enumerate() {
        for &id in &block.ids {
            let earlier = committed_s[id].replace(times_s[id % nodes][height]);
            assert!(earlier.is_none(), "transaction {id} was finalized twice");
        }
    }
    println!("{}", serde_json::json!({"sent_s": sent_s, "committed_s": committed_s, "blocks_s": times_s[0]}));
}

fn connect(address: &SocketAddr) -> TcpStream {
    let began = Instant::now();
    while began.elapsed() < START_TIMEOUT {
        if let Ok(session) = TcpStream::connect(address) {
            session.set_nodelay(true).unwrap();
            session.set_read_timeout(Some(START_TIMEOUT)).unwrap();
            session.set_write_timeout(Some(START_TIMEOUT)).unwrap();
            return session;
        }
        sleep(Duration::from_millis(20));
    }
    panic!("no validator listens at {address}");
}

/// Reads one validator's final blocks until they hold `count` transactions. Returns them and their arrival times.
fn read_chain(session: TcpStream, count: usize, opened: Instant, deadline: Instant) -> (Vec<Block>, Vec<f64>) {
    let mut session = BufReader::new(session);
    let (mut chain, mut times_s, mut seen) = (Vec::new(), Vec::new(), 0);
    while seen < count {
        assert!(Instant::now() < deadline, "only {seen} of {count} transactions were finalized");
        let block = read_block(&mut session).expect("a validator reports no more blocks");
        times_s.push(opened.elapsed().as_secs_f64());
        seen += block.ids.len();
        chain.push(block);
    }
    (chain, times_s)
}

fn read_block(session: &mut impl Read) -> io::Result<Block> {
    let mut header = [0; 40];
    session.read_exact(&mut header)?;
    let mut ids = vec![0; 8 * leading_number(&header) as usize];
    session.read_exact(&mut ids)?;
    let ids = ids.chunks(8).map(|id| leading_number(id) as usize).collect();
    Ok(Block { digest: header[8..].try_into().unwrap(), ids })
}

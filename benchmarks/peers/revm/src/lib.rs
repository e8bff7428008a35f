//! Calls under revm at Cancun, for `benchmarks/peer_revm.py`.
//!
//! Requests and answers are sequences of fields, each with its length in four bytes before it. Numbers are big-endian.

use revm::context::{Context, TxEnv};
use revm::database::InMemoryDB;
use revm::primitives::{hardfork::SpecId, Address, Bytes, TxKind, U256};
use revm::state::{AccountInfo, Bytecode};
use revm::{handler::MainnetContext, ExecuteEvm, MainBuilder, MainContext, MainnetEvm};
use std::slice::from_raw_parts;

pub struct Prepared {
    evm: MainnetEvm<MainnetContext<InMemoryDB>>,
    transaction: TxEnv,
    answer: Vec<u8>,
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self) -> &'a [u8] {
        let (size, rest) = self.0.split_first_chunk::<4>().expect("a length");
        let (field, rest) = rest.split_at(u32::from_be_bytes(*size) as usize);
        self.0 = rest;
        field
    }

    fn number(&mut self) -> U256 {
        U256::from_be_slice(self.bytes())
    }

    fn address(&mut self) -> Address {
        Address::from_slice(self.bytes())
    }
}

/// Reads the block, the call and the accounts, and analyses their code.
///
/// # Safety
/// `request` must lead to `size` bytes.
#[no_mangle]
pub unsafe extern "C" fn peer_revm_prepare(request: *const u8, size: usize) -> Box<Prepared> {
    let mut reader = Reader(from_raw_parts(request, size));
    let mut context = Context::mainnet().with_db(InMemoryDB::default());
    context.cfg.set_spec_and_mainnet_gas_params(SpecId::CANCUN);
    context.block.timestamp = reader.number();
    context.block.number = reader.number();
    context.block.gas_limit = reader.number().to();
    let transaction = TxEnv {
        caller: reader.address(),
        kind: TxKind::Call(reader.address()),
        data: Bytes::copy_from_slice(reader.bytes()),
        gas_limit: reader.number().to(),
        value: reader.number(),
        ..TxEnv::default()
    };
    let database = &mut context.journaled_state.database;
    while !reader.0.is_empty() {
        let address = reader.address();
        let code = Bytecode::new_legacy(Bytes::copy_from_slice(reader.bytes()));
        database.insert_account_info(address, AccountInfo::default().with_code(code).with_balance(reader.number()));
        for _ in 0..reader.number().to::<usize>() {
            database.insert_account_storage(address, reader.number(), reader.number()).expect("in memory");
        }
    }
    Box::new(Prepared { evm: context.build_mainnet(), transaction, answer: Vec::new() })
}

/// Runs the call without committing it. Answers with the outcome (0 returned, 1 reverted, 2 halted), gas spent, refund
/// and output, then a record for each log, changed slot and balance. The answer stays until the next run.
#[no_mangle]
pub extern "C" fn peer_revm_run(prepared: &mut Prepared, size: &mut usize) -> *const u8 {
    let done = prepared.evm.transact(prepared.transaction.clone()).expect("a valid transaction");
    let (result, answer) = (done.result, &mut prepared.answer);
    answer.clear();
    let mut write = |fields: &[&[u8]]| {
        for field in fields {
            answer.extend((field.len() as u32).to_be_bytes());
            answer.extend_from_slice(field);
        }
    };
    write(&[
        &[u8::from(!result.is_success()) + u8::from(result.is_halt())],
        &result.gas().total_gas_spent().to_be_bytes(),
        &result.gas().inner_refunded().to_be_bytes(),
        result.output().map_or(&[], |output| output),
    ]);
    for log in result.logs() {
        let topics: Vec<u8> = log.topics().iter().flat_map(|topic| topic.0).collect();
        write(&[b"log", log.address.as_slice(), &topics, &log.data.data]);
    }
    for (address, account) in &done.state {
        write(&[b"balance", address.as_slice(), b"", &account.info.balance.to_be_bytes::<32>()]);
        for (key, slot) in account.changed_storage_slots() {
            write(&[b"slot", address.as_slice(), &key.to_be_bytes::<32>(), &slot.present_value.to_be_bytes::<32>()]);
        }
    }
    *size = answer.len();
    answer.as_ptr()
}

#[no_mangle]
pub extern "C" fn peer_revm_free(_prepared: Box<Prepared>) {}

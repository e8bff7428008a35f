// Checks a file that proves a block final, from the genesis alone (docs/reference/protocol/proofs.md).
//
// Headers lead from the block in question up to one that a certificate names; a quorum of the validators of its epoch has
// signed that one. The validators of epochs 0 and 1 stand in the genesis. For each later epoch a *turn* shows them in a
// state that those of the epoch before have signed. A restart in the genesis replaces them from its block on
// (docs/reference/protocol/restarts.md).

import { ascii, equal, hexOf, join } from "./bytes.js";
import { isSignature } from "./ed25519.js";
import { Fields } from "./fields.js";
import { decode, encode } from "./messagepack.js";
import { Refused } from "./refused.js";
import { VALIDATORS, provedRow, taggedHash } from "./rows.js";

const FINALISE = 3n;
const RESTARTED = 3n; // the version of a genesis with restarts
const EPOCH_BLOCKS = 18; // its place among the parameters of a genesis

/** What a file proves of the network with this genesis hash (hexadecimal). Refused where it proves nothing. */
export function checkFinality(data, genesisHash) {
  const fields = Fields.of(data, "finality proof", 5, 1n);
  const genesis = genesisOf(fields.bytes());
  if (hexOf(genesis.hash) !== genesisHash) {
    const other = genesisHash.startsWith(hexOf(genesis.networkId)) ? "another restart of this network" : "another network";
    throw new Refused("wrong_genesis", `the file is about ${other}, with the genesis ${hexOf(genesis.hash)}`);
  }
  if (genesis.engine !== "simplex") {
    throw new Refused("wrong_engine", `under ${genesis.engine} blocks have no finality certificates`);
  }
  const sets = [genesis.validators, genesis.validators];
  for (const turn of fields.array()) sets.push(nextSet(new Fields(turn, "turn", 3), genesis, sets));
  const headers = chainOf(fields.blobs(), genesis, sets);
  const [header, certified] = [headers[0], headers.at(-1)];
  if (isClosing(header, genesis)) throw new Refused("closing_block", "a closing block is not part of the chain");
  const signers = signersOf(fields.bytes(), certified, genesis, sets);
  return { network: genesis.name, header, signers, validators: validatorsOf(certified, genesis, sets) };
}

/** As far as it matters here: its hash, which was compared with a known one, vouches for the rest. */
function genesisOf(data) {
  const values = decode(data, "genesis");
  if (values?.[0] !== RESTARTED) return foundingOf(data, values);
  const fields = new Fields(values, "genesis", 3, RESTARTED);
  const founding = fields.bytes();
  const genesis = foundingOf(founding, decode(founding, "genesis"));
  return fields.array().reduce((before, item) => restarted(before, new Fields(item, "restart", 4)), genesis);
}

function foundingOf(data, values) {
  const fields = new Fields(values, "genesis", values?.length);
  fields.integer();
  const [name, , engine] = [fields.text(), fields.text(), fields.text()];
  fields.integer();
  const epochBlocks = fields.array()[EPOCH_BLOCKS];
  const hash = taggedHash("ge1", data);
  return { hash, networkId: hash.subarray(0, 8), name, engine, epochBlocks, validators: seatsOf(fields), restarts: [] };
}

/** The genesis after one more restart. Its hash names the restart block, which must cover all else. */
function restarted(genesis, fields) {
  const path = fields.blobs().map((block) => Fields.of(block, "block", 3).array());
  const headers = path.map((values) => headerOf(encode(plain(values))));
  const [validators, recordHash] = [seatsOf(fields), fields.bytes(32)];
  const header = headers.at(-1);
  const isLinked = headers[0]?.height > 0n && headers.slice(1).every((each, place) => isChild(each, headers[place]));
  const seats = validators.map(({ key, weight, name }) => [key, weight, name]);
  const commitment = () => taggedHash("rt1", encode([genesis.hash, headers[0].height - 1n, seats, recordHash]));
  if (!isLinked || !equal(header.proof, commitment())) {
    throw new Refused("bad_genesis", "a restart was changed, or does not follow this genesis");
  }
  const hash = join(genesis.networkId, header.id.subarray(8));
  return { ...genesis, hash, restarts: [...genesis.restarts, { headers, header, validators }] };
}

/** Decoded values that `encode` can write again. */
function plain(values) {
  if (values.some((value) => value === null || typeof value === "boolean" || Array.isArray(value))) {
    throw new Refused("malformed", "a header has a field of the wrong type");
  }
  return values;
}

const isChild = (header, below) =>
  equal(header.parent, below.id) && header.height === below.height + 1n && header.view > below.view;

const isClosing = (header, genesis) => header.height > (header.epoch + 1n) * genesis.epochBlocks;

/** Whether a restart has given up a block, which must not be a closing block. */
function isAbandoned(header, { headers, header: block }) {
  const place = header.height - headers[0].height;
  if (header.height > block.height) return header.view <= block.view;
  if (place < -1n) return header.view >= block.view;
  return !equal(header.id, place < 0n ? headers[0].parent : headers[place].id);
}

/** The set of a header's epoch, or that of the restart whose views it has. */
function validatorsOf({ view, epoch }, genesis, sets) {
  return genesis.restarts.findLast(({ header }) => view >= header.view && epoch <= header.epoch + 1n)?.validators ?? sets[epoch];
}

/** The next field as validators, with the hash that headers name them by. */
function seatsOf(fields) {
  const seats = fields.list((item) => {
    const seat = new Fields(item, "validator", 3);
    return { key: seat.bytes(32), weight: seat.integer(), name: seat.text() };
  });
  seats.hash = taggedHash("vs1", encode(seats.map(({ key, weight }) => [key, weight])));
  return seats;
}

/** The validators of the first epoch that `sets` does not have: those that a turn proves, or the last ones again. */
function nextSet(turn, genesis, sets) {
  const before = BigInt(sets.length - 1);
  const [proof, encoded, certificate] = [turn.bytes(), turn.blobs(), turn.bytes()];
  // A restart fixes the set of the next epoch, and that of its own if it begins it.
  const fixed = genesis.restarts.findLast(
    ({ header }) => header.epoch === before || header.height === (before + 1n) * genesis.epochBlocks + 1n,
  )?.validators;
  if (fixed && !proof.length && !encoded.length && !certificate.length) return fixed;
  const headers = chainOf(encoded, genesis, sets);
  const certified = headers.at(-1);
  if (headers[0].epoch !== before || certified.epoch !== before) {
    throw new Refused("wrong_epoch", `the validators of epoch ${before + 1n} are not proved by epoch ${before}`);
  }
  signersOf(certificate, certified, genesis, sets);
  const key = new Uint8Array(8);
  new DataView(key.buffer).setBigUint64(0, before + 1n);
  const row = provedRow(headers[0].parentStateRoot, proof, VALIDATORS, key);
  return fixed ?? (row ? seatsOf(Fields.of(row, "row of validators", 2, 1n)) : validatorsOf(headers[0], genesis, sets));
}

function headerOf(data) {
  const fields = Fields.of(data, "header", 14, 1n);
  return {
    id: taggedHash("bl1", data),
    networkId: fields.bytes(8),
    epoch: fields.integer(),
    view: fields.integer(),
    height: fields.integer(),
    parent: fields.bytes(32),
    timeMs: fields.integer(),
    proposer: fields.bytes(32),
    batchesRoot: fields.bytes(32),
    parentStateRoot: fields.bytes(32),
    parentReceiptsRoot: fields.bytes(32),
    validatorsHash: fields.bytes(32),
    rulesVersion: fields.integer(),
    proof: fields.bytes(),
  };
}

/** Headers of this network, each the child of the one before, each in the epoch that its height says. */
function chainOf(encoded, genesis, sets) {
  const headers = encoded.map(headerOf);
  if (!headers.length) throw new Refused("broken_chain", "the finality proof contains no block header");
  headers.forEach((header, place) => {
    const { epoch, height } = header;
    const below = headers[place - 1];
    const refuse = (code, why) => {
      throw new Refused(code, `the header of height ${height} ${why}`);
    };
    if (!equal(header.networkId, genesis.networkId)) refuse("wrong_network", "belongs to another network");
    if (below && !isChild(header, below)) refuse("broken_chain", "is not a child of the previous header");
    if (!isClosing(header, genesis) && genesis.restarts.some((restart) => isAbandoned(header, restart))) {
      refuse("abandoned_block", "was abandoned by a network restart");
    }
    if (epoch >= sets.length) refuse("wrong_epoch", `lacks the validator-set proof for epoch ${epoch}`);
    // Closing blocks stand above the last height of their epoch; the first block of an epoch stands on that height.
    const first = epoch * genesis.epochBlocks + 1n;
    const follows = !below || below.epoch === epoch;
    if (height < first || !(follows || height === first)) refuse("wrong_epoch", `is not in epoch ${epoch}`);
    const { hash } = validatorsOf(header, genesis, sets);
    if (!equal(header.validatorsHash, hash)) refuse("wrong_validators", "names the wrong validator set");
  });
  return headers;
}

/** The validators that signed this very block as final. Refused unless they are a quorum and all signatures hold. */
function signersOf(data, header, genesis, sets) {
  const fields = Fields.of(data, "certificate", 6, 1n);
  const [epoch, view, kind, block] = [fields.integer(), fields.integer(), fields.integer(), fields.bytes(32)];
  const votes = fields.list((item) => {
    const vote = new Fields(item, "vote", 2);
    return { signer: vote.integer(), signature: vote.bytes(64) };
  });
  if (kind !== FINALISE) throw new Refused("not_final", "the certificate does not say that the block is final");
  if (!equal(block, header.id)) throw new Refused("other_block", "the certificate names another block");
  if (epoch !== header.epoch) throw new Refused("wrong_epoch", "the certificate and its block have different epochs");
  if (view !== header.view) throw new Refused("wrong_view", "the certificate and its block have different views");
  if (votes.some((vote, place) => place && vote.signer <= votes[place - 1].signer)) {
    throw new Refused("duplicate_signer", "the signers of the certificate are not in order");
  }
  const seats = validatorsOf(header, genesis, sets);
  if (votes.some((vote) => vote.signer >= seats.length)) throw new Refused("unknown_signer", "a signer is unknown");
  const signers = votes.map((vote) => seats[vote.signer]);
  const weightOf = (some) => some.reduce((sum, seat) => sum + seat.weight, 0n);
  const quorum = (2n * weightOf(seats)) / 3n + 1n;
  if (weightOf(signers) < quorum) {
    throw new Refused("too_few_signers", `the signers have weight ${weightOf(signers)}, but a quorum needs ${quorum}`);
  }
  const message = join(ascii("p2pl.vo1"), encode([genesis.networkId, epoch, view, kind, block]));
  signers.forEach((seat, place) => {
    if (!isSignature(seat.key, votes[place].signature, message)) {
      throw new Refused("bad_signature", `the signature of ${seat.name} is not valid`);
    }
  });
  return signers;
}

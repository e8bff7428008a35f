/** Why a proof shows nothing: `code` is one of those in docs/reference/protocol/proofs.md. */
export class Refused extends Error {
  constructor(code, sentence) {
    super(sentence);
    this.code = code;
  }
}

// Reads the fields of one decoded array in order, each with its type and width; whatever else stands there is refused.

import { decode } from "./messagepack.js";
import { Refused } from "./refused.js";

export class Fields {
  #values;
  #what;
  #at = 0;

  constructor(values, what, count, version = null) {
    this.#what = what;
    this.#values = values;
    if (!Array.isArray(values)) throw new Refused("malformed", `${what} is not an array`);
    if (version !== null && this.integer() !== version) {
      throw new Refused("unknown_version", `${what} does not have version ${version}`);
    }
    if (values.length !== count) throw new Refused("malformed", `${what} has ${values.length} fields, not ${count}`);
  }

  /** The fields of an object that travels as bytes. */
  static of(data, what, count, version = null) {
    return new Fields(decode(data, what), what, count, version);
  }

  #next(kind, fits) {
    const value = this.#values[this.#at++];
    if (!fits(value)) throw new Refused("malformed", `field ${this.#at} of ${this.#what} is not a valid ${kind}`);
    return value;
  }

  integer() {
    return this.#next("integer", (value) => typeof value === "bigint");
  }

  text() {
    return this.#next("text", (value) => typeof value === "string");
  }

  bytes(width = null) {
    const fits = (value) => value instanceof Uint8Array && (width === null || value.length === width);
    return this.#next(`byte string${width === null ? "" : ` of ${width}`}`, fits);
  }

  array() {
    return this.#next("array", Array.isArray);
  }

  /** A list in which each item is read by the same function. */
  list(read) {
    return this.array().map(read);
  }

  /** A list of byte strings. */
  blobs(width = null) {
    return this.array().map((item) => new Fields([item], this.#what, 1).bytes(width));
  }

  /** An array of this many fields, or null. */
  optional(what, count) {
    const value = this.#next("array or nil", (each) => each === null || Array.isArray(each));
    return value && new Fields(value, what, count);
  }
}

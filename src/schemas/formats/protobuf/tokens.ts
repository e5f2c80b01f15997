import { reject } from "../format.ts";

/** White space or a comment; or else a string, a number, a word or any other character. */
const TOKEN =
  /\s+|\/\/.*|\/\*[^]*?(?:\*\/|$)|("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|\.?\d(?:[eE][+-]|[\w.])*|\w+|[^])/y;
export const IDENTIFIER: RegExp = /^[A-Za-z_]\w*$/;

/** The tokens of a `.proto` file. */
export class Tokens {
  /** The next token, or an empty string at the end of the text. */
  next = "";
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
    this.#advance();
  }

  #advance(): void {
    this.next = "";
    while (this.next === "" && this.#at < this.#text.length) {
      TOKEN.lastIndex = this.#at;
      this.next = TOKEN.exec(this.#text)?.[1] ?? "";
      this.#at = TOKEN.lastIndex;
    }
  }

  fail(reason: string): never {
    reject(`line ${this.#text.slice(0, this.#at).split("\n").length}: ${reason}`);
  }

  unexpected(expected: string): never {
    this.fail(`expected ${expected}, but found ${this.next || "the end"}`);
  }

  take(pattern: RegExp = /./, expected = "more text"): string {
    const token = this.next;
    if (!pattern.test(token)) this.unexpected(expected);
    this.#advance();
    return token;
  }

  skip(token: string): boolean {
    if (this.next !== token) return false;
    this.#advance();
    return true;
  }

  expect(token: string): void {
    if (!this.skip(token)) this.unexpected(`"${token}"`);
  }

  name(): string {
    return this.take(IDENTIFIER, "a name");
  }

  dottedName(): string {
    let name = (this.skip(".") ? "." : "") + this.name();
    while (this.skip(".")) name += `.${this.name()}`;
    return name;
  }

  integer(): number {
    const isNegative = this.skip("-");
    const digits = this.take(/^(0x[\da-f]+|0[0-7]*|[1-9]\d*)$/i, "a whole number");
    const value = Number(digits.replace(/^0(?=\d)/, "0o")) * (isNegative ? -1 : 1);
    return value === (value | 0) ? value | 0 : this.fail(`${digits} does not fit in 32 bits`);
  }

  get isAtString(): boolean {
    return /^["']./.test(this.next);
  }

  /** Consumes a constant or a `{ ... }` message literal, and returns it in Protobuf's text format. */
  value(): string {
    const parts: string[] = [];
    while (this.isAtString) parts.push(this.take());
    if (parts.length > 0) return parts.join(" ");
    let text = this.skip("-") ? "-" : "";
    let depth = 0;
    do {
      const token = this.take();
      depth += token === "{" ? 1 : token === "}" ? -1 : 0;
      text +=
        depth > 0 && !/^[-./]$/.test(token) && !/^[./]$/.test(this.next) ? `${token} ` : token;
    } while (depth > 0);
    return text;
  }
}

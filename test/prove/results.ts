import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Figures } from "./proof.ts";

/** The result of one proof: its successful parts, and the code that they ran on. */
export interface Result {
  /** Names the code that it ran (`nameCode`). */
  readonly code: string;
  /** The commit of the last part. Earlier parts may have run on other commits with the same code. */
  readonly commit: string;
  readonly date: string;
  readonly seconds: number;
  readonly parts: Readonly<Record<number, Figures>>;
}

/**
 * The stored results: a JSON file for each proof, so that a proof of many hours can be run in pieces. A
 * result is valid for the code that it was made with, and is dropped when that code changes.
 */
export class Results {
  readonly #folder: string;
  readonly #commit: string;

  constructor(folder: string, commit: string) {
    this.#folder = folder;
    this.#commit = commit;
    mkdirSync(folder, { recursive: true });
  }

  /** The result of a proof for the code with this name. */
  of(name: string, code: string): Result {
    const result = this.#read(name);
    return result?.code === code ? result : this.#nothing(code);
  }

  add(name: string, code: string, done: { part: number; figures: Figures; seconds: number }): void {
    const before = this.of(name, code);
    const result: Result = {
      code,
      commit: this.#commit,
      date: new Date().toISOString().slice(0, 10),
      seconds: Math.round((before.seconds + done.seconds) * 10) / 10,
      parts: { ...before.parts, [done.part]: done.figures },
    };
    this.#write(name, result);
  }

  #read(name: string): Result | undefined {
    try {
      return JSON.parse(readFileSync(this.#path(name), "utf8")) as Result;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      return undefined;
    }
  }

  #write(name: string, result: Result): void {
    const path = this.#path(name);
    writeFileSync(`${path}.tmp`, `${JSON.stringify(result, null, 2)}\n`);
    renameSync(`${path}.tmp`, path);
  }

  #nothing(code: string): Result {
    return { code, commit: this.#commit, date: "", seconds: 0, parts: {} };
  }

  #path(name: string): string {
    return join(this.#folder, `${name.replaceAll(/[^a-z0-9]+/g, "-")}.json`);
  }
}
